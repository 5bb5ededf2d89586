"""The parameters of queries. Those of one name and different meanings are named after what they concern."""

from typing import Annotated, Final

from msgspec import Meta

from shoal.api.documentation.operation import Parameter

Index = Annotated[int, Meta(ge=0)]

PRETTY: Final = Parameter("pretty", "Indent the JSON, with any value but 0.")
INDEX: Final = Parameter("index", "Answer once the answer's index is above this one, or `wait` is over.", Index)
WAIT: Final = Parameter("wait", "How long to wait for a change at most: `30s`, `5m`.")
FORMAT: Final = Parameter("format", "`prometheus`: Prometheus' text format in place of JSON.")
PASSING: Final = Parameter("passing", "Only instances whose checks, and those of their node, all pass.", bool)

# --- our own routes and the Peers API

STATUS: Final = Parameter("status", "Only members of this status; repeated, of any of them.", list[str])
NAME: Final = Parameter("name", "Only members of this name, with `*` and `?` as in a shell; repeated, any.", list[str])
MEMBER_TAG: Final = Parameter("tag", "Only members with this tag, `key` or `key=value`; repeated, all.", list[str])
SERVICE_TAG: Final = Parameter("tag", "Only instances with this tag; repeated, with all of them.", list[str])
EVENTS_INDEX: Final = Parameter("index", "Begin after this event; 0: with the oldest that is held.", Index)
SINCE: Final = Parameter("since", "A time as in RFC 3339, or how long ago as in `15m`; left out, an hour ago.")
STAY: Final = Parameter("stay", "Keep the process running, to join again later.", bool)
FORCE: Final = Parameter("force", "Use the key though not all members have shown it: they are cut off.", bool)
IS_LOCAL: Final = Parameter("is_local", "true: this node alone; false: all others.", bool)

# --- Nomad's dialect

REGION: Final = Parameter("region", "A region that a member is in; this node answers for all of them.")
OF_REGION: Final = Parameter("region", "Only what is in this region, which a member is in; left out, in any.")
ADDRESS: Final = Parameter("address", "host:port of a member's gossip; repeated, each.", list[str], is_required=True)
NODE: Final = Parameter("node", "The member's name, `name.region` or id.", is_required=True)
PRUNE: Final = Parameter("prune", "Remove the member from the list at once.", bool)
HALF: Final = Parameter("type", "`client` or `server`: only that half.", list[str])
ONE_NAMESPACE: Final = Parameter("namespace", "`default` or `*`: there is no other.")
EXPRESSION: Final = Parameter("filter", "An expression that selects by fields: `ServiceName == web`.")
PER_PAGE: Final = Parameter("per_page", "How many at most; `X-Nomad-NextToken` then has the next page.", Index)
NEXT_TOKEN: Final = Parameter("next_token", "The page to begin at.")
CHOOSE: Final = Parameter("choose", "`2|key`: two instances at most, always the same ones for one key.")
SELECTION: Final = (EXPRESSION, PER_PAGE, NEXT_TOKEN, CHOOSE)
NOMAD_READ: Final = (REGION, PRETTY)

# --- Consul's dialect

DC: Final = Parameter("dc", "The datacenter; by default this node's. Also accepted as `datacenter`.")
STALE: Final = Parameter("stale", "Without effect: every answer is of this node's memory.", bool)
CONSISTENT: Final = Parameter("consistent", "Without effect, and refused beside `stale`.", bool)
NEAR: Final = Parameter("near", "Sort by the round trip from this node; `_agent` is the one that answers.")
NODE_META: Final = Parameter("node-meta", "Only nodes with this metadata, `key:value`; repeated, all.", list[str])
CACHED: Final = Parameter("cached", "Without effect but for the headers `X-Cache` and `Age`.", bool)
PEER: Final = Parameter("peer", "A peered cluster: there is none, so the list is empty.")
SEGMENT: Final = Parameter("segment", "A network segment: there is only the one without a name.")
WAN: Final = Parameter("wan", "Names end in their data centre.", bool)
HASH: Final = Parameter("hash", "Answer once `ContentHash` differs from this one, or `wait` is over.")
HEALTH_FORMAT: Final = Parameter("format", "`text`: one word, as with `Accept: text/plain`.")
ENABLE: Final = Parameter("enable", "true: begin; false: end.", bool, is_required=True)
REASON: Final = Parameter("reason", "Shown as the notes of the check that maintenance adds.")
NOTE: Final = Parameter("note", "Shown as the output of the check.")
REPLACE_CHECKS: Final = Parameter("replace-existing-checks", "Remove checks of the service that are not given.", bool)
LOG_LEVEL: Final = Parameter("loglevel", "`trace`, `debug`, `info`, `warn` or `err`; left out, `info`.")
LOG_JSON: Final = Parameter("logjson", "Each line is a JSON object.", bool)
KEYS: Final = Parameter("keys", "List names of keys: there are none.", bool)
RECURSE: Final = Parameter("recurse", "List all keys below: there are none.", bool)
BY: Final = Parameter("by", "`source` or `destination`.", is_required=True)
SERVICES: Final = Parameter("name", "A service; repeated, each.", list[str], is_required=True)
SOURCE: Final = Parameter("source", "The service that connects.", is_required=True)
DESTINATION: Final = Parameter("destination", "The service that it connects to.", is_required=True)
SOURCE_KIND: Final = Parameter("source-type", "`consul`: there is no other.")
BLOCKING: Final = (INDEX, WAIT, STALE, CONSISTENT, DC, PRETTY)
"""Of every list that can wait."""
CHOICE: Final = (*BLOCKING, NEAR, NODE_META)
LISTING: Final = (*CHOICE, EXPRESSION)
"""Of every list that can be filtered."""

PATH_PARAMETERS: Final = {
    "node": "A member's name, `name.region` or id.",
    "key_id": "8 hex letters: GET /v1/cluster/keys lists them.",
    "token_id": "GET /v1/cluster/tokens lists them.",
    "peer_id": "26 letters: GET /v1/peers lists them.",
    "address": "host:port of a member's gossip.",
    "state": "`passing`, `warning`, `critical` or `any`.",
}
"""Parameters in paths whose name does not say enough."""
