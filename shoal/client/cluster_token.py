"""Signs a cluster token with the operator key, and announces its public part to an agent."""

from base64 import b64encode
from collections.abc import Sequence
from os import urandom
from pathlib import Path

from shoal.api.native import answers
from shoal.client.error import ClientError
from shoal.client.exchange import HttpClient
from shoal.client.typed import convert, decode_json
from shoal.node.clock import unix_ms
from shoal.node.storage.key_file import read_signing_key
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.cluster_token import LIFETIME_MAX_MS, issue_token
from shoal.protocol.ulid import ClusterId, parse_ulid


def create_cluster_token(
    client: HttpClient,
    key_file: Path,
    name: str,
    scopes: Sequence[str],
    expires_in_s: float,
) -> answers.NewTokenAnswer:
    """Implement `Client.create_cluster_token`."""
    if not 1 <= expires_in_s * 1000 <= LIFETIME_MAX_MS:
        raise InvalidRequest("a cluster token's lifetime must be more than 0 and at most 87600h (ten years)")
    key = read_signing_key(key_file)
    cluster = fetch_cluster_id(client)
    now_ms = unix_ms()
    expires_ms = now_ms + round(expires_in_s * 1000)
    token, grant = issue_token(key, cluster, name, scopes, created_ms=now_ms, expires_ms=expires_ms, entropy=urandom)
    response = client.call("POST", "/v1/cluster/token-grants", (), {"grant": b64encode(grant.raw).decode()}, 0.0)
    return convert({**decode_json(response.body, answers.TokenAnswer), "token": token}, answers.NewTokenAnswer)


def fetch_cluster_id(client: HttpClient) -> ClusterId:
    """Return the ID of the agent's cluster, which every operator signature covers."""
    identity = client.get("/v1/cluster/identity")
    try:
        return ClusterId(parse_ulid(str(identity["cluster_id"])))
    except TypeError, LookupError, ValueError:
        raise ClientError("the response has no cluster ID: is this a Shoal agent?") from None
