"""The query parameters, as the API reference describes them."""

from typing import Annotated, Final

from msgspec import Meta

from shoal.api.http.operation import Parameter

Index = Annotated[int, Meta(ge=0)]

PRETTY: Final = Parameter("pretty", "Indent the JSON response, unless the value is 0.")
INDEX: Final = Parameter("index", "Block until the result's index exceeds this value, or `wait` elapses.", Index)
WAIT: Final = Parameter("wait", "Maximum time to block, such as `30s` or `5m`.")
FORMAT: Final = Parameter("format", "Set to `prometheus` for Prometheus text format instead of JSON.")
PASSING: Final = Parameter("passing", "Return only instances whose service and node checks all pass.", bool)

# --- the native routes and the Peers API

STATUS: Final = Parameter("status", "Filter by status. Repeat to match any of several.", list[str])
NAME: Final = Parameter("name", "Filter by name, with `*` and `?` wildcards. Repeat to match any.", list[str])
MEMBER_TAG: Final = Parameter("tag", "Filter by tag, as `key` or `key=value`. Repeat to require all.", list[str])
SERVICE_TAG: Final = Parameter("tag", "Filter by service tag. Repeat to require all.", list[str])
EVENTS_INDEX: Final = Parameter("index", "Start after this event. Use 0 to replay all retained events.", Index)
EVENT_KIND: Final = Parameter(
    "kind",
    "Any of `member` (the default), `service` and `check`, which need `service:read`, and `user`, which needs "
    "`event:read`.",
    list[str],
)
EVENT_NAME: Final = Parameter("name", "Only user events with this exact name.")
EVENT_LIMIT: Final = Parameter("limit", "The maximum number of events. The default is 256, the limit 4,096.", Index)
REPLAY: Final = Parameter("replay", "With `kind=user` and no index, begin with all events that the node holds.", bool)
QUERY_NAME: Final = Parameter("name", "Only queries with this exact name.")
PEEK: Final = Parameter("peek", "Stream all messages, and leave each in the inbox until it is acknowledged.", bool)
SINCE: Final = Parameter("since", "An RFC 3339 time, or an age such as `15m`. The default is one hour ago.")
STAY: Final = Parameter("stay", "Keep the agent running, so that it can rejoin later.", bool)
FORCE: Final = Parameter("force", "Proceed even if a member has not confirmed the key and may be cut off.", bool)
IS_LOCAL: Final = Parameter("is_local", "If true, list only this node; if false, only the others.", bool)

# --- Nomad's dialect

REGION: Final = Parameter("region", "Any region that has a member. This node responds for all regions.")
OF_REGION: Final = Parameter("region", "Filter by region, which must have a member. The default is all regions.")
ADDRESS: Final = Parameter("address", "Gossip address (host:port). Repeatable.", list[str], is_required=True)
NODE: Final = Parameter("node", "The member's name, `name.region` or ID.", is_required=True)
PRUNE: Final = Parameter("prune", "Remove the member from the list immediately.", bool)
HEALTH_TYPE: Final = Parameter("type", "Run only the `client` or the `server` check.", list[str])
ONE_NAMESPACE: Final = Parameter("namespace", "Must be `default` or `*`; Shoal has no other namespaces.")
EXPRESSION: Final = Parameter("filter", "Filter expression, such as `ServiceName == web`.")
PER_PAGE: Final = Parameter("per_page", "Page size. `X-Nomad-NextToken` identifies the next page.", Index)
NEXT_TOKEN: Final = Parameter("next_token", "The `X-Nomad-NextToken` header of the previous page.")
CHOOSE: Final = Parameter("choose", "`N|key` selects up to N instances, consistently for a given key.")
SELECTION: Final = (EXPRESSION, PER_PAGE, NEXT_TOKEN, CHOOSE)
NOMAD_READ: Final = (REGION, PRETTY)

# --- Consul's dialect

DC: Final = Parameter("dc", "The datacenter; by default this node's. Also accepted as `datacenter`.")
STALE: Final = Parameter("stale", "Ignored; every response comes from this node's local state.", bool)
CONSISTENT: Final = Parameter("consistent", "Ignored, but cannot be combined with `stale`.", bool)
NEAR: Final = Parameter("near", "Sort by estimated round-trip time from the named node; `_agent` means this one.")
NODE_META: Final = Parameter("node-meta", "Filter by node metadata, as `key:value`. Repeat to require all.", list[str])
CACHED: Final = Parameter("cached", "Only adds the `X-Cache` and `Age` response headers.", bool)
PEER: Final = Parameter("peer", "Name of a peered cluster. Shoal has no peering, so the result is empty.")
SEGMENT: Final = Parameter("segment", "Network segment. Shoal has only the default, unnamed segment.")
WAN: Final = Parameter("wan", "Append the datacenter to each name.", bool)
HASH: Final = Parameter("hash", "Block until `ContentHash` differs from this value, or `wait` elapses.")
HEALTH_FORMAT: Final = Parameter("format", "Set to `text` for just the status, as with `Accept: text/plain`.")
ENABLE: Final = Parameter("enable", "Whether to turn maintenance mode on or off.", bool, is_required=True)
REASON: Final = Parameter("reason", "Text for the notes of the maintenance check.")
NOTE: Final = Parameter("note", "Text for the check's output.")
REPLACE_CHECKS: Final = Parameter("replace-existing-checks", "Remove the service's other checks.", bool)
LOG_LEVEL: Final = Parameter("loglevel", "`trace`, `debug`, `info`, `warn` or `err`. The default is `info`.")
LOG_JSON: Final = Parameter("logjson", "Format each line as a JSON object.", bool)
KEYS: Final = Parameter("keys", "List key names. The result is always empty.", bool)
RECURSE: Final = Parameter("recurse", "List all keys with this prefix. The result is always empty.", bool)
BY: Final = Parameter("by", "`source` or `destination`.", is_required=True)
SERVICES: Final = Parameter("name", "Service name. Repeatable.", list[str], is_required=True)
SOURCE: Final = Parameter("source", "Name of the source service.", is_required=True)
DESTINATION: Final = Parameter("destination", "Name of the destination service.", is_required=True)
SOURCE_KIND: Final = Parameter("source-type", "Must be `consul`.")
EVENT_FILTERS: Final = (
    Parameter("node", "A regular expression for the names of the members that deliver the event."),
    Parameter("service", "A regular expression. Only members with a matching service deliver the event."),
    Parameter("tag", "A regular expression for a tag of that service. Requires `service`."),
)
BLOCKING: Final = (INDEX, WAIT, STALE, CONSISTENT, DC, PRETTY)
"""The parameters of every blocking query."""
CHOICE: Final = (*BLOCKING, NEAR, NODE_META)
LISTING: Final = (*CHOICE, EXPRESSION)
"""The parameters of a blocking query that can be sorted and filtered."""

PATH_PARAMETERS: Final = {
    "node": "A member's name, `name.region` or ID.",
    "key_id": "Key ID (8 hex digits), from GET /v1/cluster/keys.",
    "token_id": "Token ID, from GET /v1/cluster/tokens.",
    "query_id": "Query ID, from GET /v1/cluster/queries.",
    "message_id": "Message ID, from GET /v1/cluster/messages?peek=true.",
    "peer_id": "Peer ID (26 characters), from GET /v1/peers.",
    "address": "A member's gossip address (host:port).",
    "state": "`passing`, `warning`, `critical` or `any`.",
}
"""Descriptions for the path parameters that need one."""
