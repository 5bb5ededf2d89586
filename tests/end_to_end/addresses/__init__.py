"""Which address an agent advertises on a host with several networks."""
