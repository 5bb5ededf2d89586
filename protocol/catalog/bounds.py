"""How large services and checks may be. Texts hold any character; lengths are in characters unless they say bytes."""

SERVICE_ID_LENGTH_MAX = 255
SERVICE_ID_SIZE_MAX = 480
"""Bytes: the id of a service's maintenance, made of this one, still fits a key."""
SERVICE_NAME_LENGTH_MAX = 255
CHECK_ID_LENGTH_MAX = 320
"""Room for a service's id with a prefix and a number; likewise the name."""
CHECK_ID_SIZE_MAX = 511
"""Bytes: a fact's key has at most 512."""
CHECK_NAME_LENGTH_MAX = 320
ADDRESS_LENGTH_MAX = 255
TAGS_MAX = 64
TAG_LENGTH_MAX = 1_024
"""Routers are configured by tags: Traefik's example of basic authentication has 137 characters."""
META_MAX = 64
META_KEY_LENGTH_MAX = 128
META_VALUE_LENGTH_MAX = 512
NOTES_LENGTH_MAX = 512
NOTES_SIZE_MAX = 1_536
"""Bytes of a check's notes that travel: a fact has room for them beside the longest ids and output."""
OUTPUT_SIZE_MAX = 512
"""Bytes of a check's output that travel: enough to see what is wrong. The node that runs it shows 4,096."""
KEPT_OUTPUT_SIZE_MAX = 4_096
"""Bytes of a check's output and notes that its own node keeps."""
TAGGED_ADDRESSES_MAX = 16
"""Networks that a service has an address for: Consul's own are lan and wan, each by IP version too."""
TAGGED_ADDRESS_NAME_LENGTH_MAX = 128
FACT_SIZE_MAX = 3_500
"""Bytes of key and value together: a fact has at most 4,096, with its owner, version and signature."""
PORT_MAX = 65_535
WEIGHT_MAX = 65_535
EXTERNAL_NODE_NAME_LENGTH_MAX = 128
