"""Filter expressions (`?filter=`), in Consul's language."""
