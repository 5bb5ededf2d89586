"""One request and its answer over HTTP, with every bound set.

Every failure is raised as a `ClientError` whose text is one sentence for a person at a terminal. Proxies of the
environment are ignored: the client connects directly.
"""

import contextlib
import http.client
import socket
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn
from urllib.parse import quote, urlencode, urlsplit

import msgspec

from shoal.node.client.deadline import Deadline, DeadlineResponse
from shoal.node.client.error import ClientError, StreamBrokenError, UnreachableError
from shoal.node.client.response import Response, refusal
from shoal.node.client.server_event import ServerEvent, read_events

if TYPE_CHECKING:
    from ssl import SSLContext

DEFAULT_URL = "http://127.0.0.1:4646"
REQUEST_TIMEOUT_S = 10.0
"""For a whole request and its answer, however slowly it comes. A handshake never takes longer than this."""
EVENTS_SILENCE_MAX_S = 90.0
"""A stream of events without even a comment for this long counts as broken."""
BODY_SIZE_MAX = 64 * 1024 * 1024
"""10,000 members in full detail are about 15 MiB; what is larger is not an agent's answer."""

Params = Mapping[str, str] | Sequence[tuple[str, str]]


class HttpClient:
    """Makes requests to the agent at one URL; answers are decoded JSON. A time of 0 means the default here and below.

    It holds no connection, so threads can share it. TLS files are read for each request: renewed ones are used.

    Raises:
        ClientError: the URL is not http://host:port or https://host:port.
    """

    def __init__(
        self,
        url: str = DEFAULT_URL,
        token: str = "",
        timeout_s: float = 0.0,
        ca_file: Path | None = None,
        client_cert: Path | None = None,
        client_key: Path | None = None,
    ) -> None:
        self._tls, self._host, self._port = _split_url(url)
        self.url = f"{'https' if self._tls else 'http'}://{_bracket(self._host)}:{self._port}"
        self.token = token
        self.token_origin = "given with --token"
        """Where the token is from, as words after "the token", for the sentence that it was refused."""
        self.timeout_s = timeout_s or REQUEST_TIMEOUT_S
        self._ca_file = ca_file
        self._client_cert = client_cert
        self._client_key = client_key

    def get(self, path: str, params: Params = ()) -> Any:
        """Fetch a path and decode its JSON.

        Raises:
            ClientError: no answer, a status other than 2xx, or a body that is not JSON.
        """
        return self.call("GET", path, params).json()

    def send(self, method: str, path: str, params: Params = (), body: object = None, timeout_s: float = 0.0) -> Any:
        """Make a request that changes something, and return its decoded answer; None if it has no body.

        Raises:
            ClientError: as `get`.
        """
        answer = self.call(method, path, params, body, timeout_s)
        return answer.json() if answer.body.strip() else None

    def call(
        self, method: str, path: str, params: Params = (), body: object = None, timeout_s: float = 0.0
    ) -> Response:
        """Make a request and return the answer, if its status is 2xx.

        Raises:
            RefusedError: another status; its text has the agent's reason.
            ClientError: as `exchange`.
        """
        answer = self.exchange(method, path, params, body, timeout_s)
        if not 200 <= answer.status < 300:
            self.refuse(answer)
        return answer

    def exchange(
        self, method: str, path: str, params: Params = (), body: object = None, timeout_s: float = 0.0
    ) -> Response:
        """Make a request and return the answer, whatever its status.

        Raises:
            UnreachableError: no answer within the time, no HTTP, or a body of over 64 MiB.
            ClientError: the request cannot be made: a TLS file cannot be used, or a text cannot be sent.
        """
        deadline = Deadline(timeout_s or self.timeout_s)
        with self._translated(deadline), contextlib.closing(self._connection(deadline)) as connection:
            response = self._request(connection, method, path, params, body)
            return Response(response.status, _read_body(response))

    def events(
        self, path: str, params: Params = (), silence_max_s: float = 0.0, deadline: Deadline | None = None
    ) -> Iterator[ServerEvent]:
        """Yield server-sent events until the server ends the stream, or `deadline.end` is called.

        Raises:
            ClientError: as `call`; `StreamBrokenError` if it had begun, and broke off or fell silent.
        """
        silence_max_s = silence_max_s or EVENTS_SILENCE_MAX_S
        deadline = deadline or Deadline(min(silence_max_s, self.timeout_s))
        with self._translated(deadline), contextlib.closing(self._connection(deadline)) as connection:
            response = self._request(connection, "GET", path, params, None, accept="text/event-stream")
            if response.status != 200:
                self.refuse(Response(response.status, _read_body(response)))
            deadline.limit_s = silence_max_s
            deadline.renew()
            with self._translated(deadline, StreamBrokenError):
                yield from read_events(response, deadline)

    def refuse(self, answer: Response) -> NoReturn:
        """Raise a RefusedError with the agent's reason in the body of an answer."""
        raise refusal(self.url, answer, self.token_origin if self.token else "")

    def _connection(self, deadline: Deadline) -> http.client.HTTPConnection:
        if self._tls:
            connection: http.client.HTTPConnection = http.client.HTTPSConnection(
                self._host, self._port, timeout=deadline.limit_s, context=self._trust()
            )
        else:
            connection = http.client.HTTPConnection(self._host, self._port, timeout=deadline.limit_s)

        def respond(sock: socket.socket, **options: Any) -> http.client.HTTPResponse:
            return DeadlineResponse(sock, deadline, **options)

        connection.response_class = respond  # type: ignore[assignment]
        return connection

    def _trust(self) -> "SSLContext":
        from shoal.node.client.tls import trust  # OpenSSL: only https pays for it

        return trust(self._ca_file, self._client_cert, self._client_key)

    def _request(
        self,
        connection: http.client.HTTPConnection,
        method: str,
        path: str,
        params: Params,
        body: object,
        accept: str = "application/json",
    ) -> http.client.HTTPResponse:
        query = urlencode(params)
        headers = {"Accept": accept, "Connection": "close"}
        if self.token:
            headers["Authorization"] = f"Bearer {self.token}"
        encoded = None
        if body is not None:
            encoded = msgspec.json.encode(body)
            headers["Content-Type"] = "application/json"
        connection.request(method, f"{path}?{query}" if query else path, encoded, headers)
        return connection.getresponse()

    @contextlib.contextmanager
    def _translated(self, deadline: Deadline, kind: type[UnreachableError] = UnreachableError) -> Iterator[None]:
        """Raise exceptions of sockets and http.client as a ClientError of one sentence."""
        try:
            yield
        except ConnectionRefusedError:
            raise kind(
                f"nothing listens at {self.url}: start an agent with `shoal agent`, "
                "or name the one you mean with --http URL or SHOAL_HTTP_ADDR"
            ) from None
        except TimeoutError:
            raise kind(f"{self.url} did not answer within {deadline.limit_s:g} s") from None
        except socket.gaierror:
            raise kind(f"the host name in {self.url} cannot be resolved") from None
        except UnicodeEncodeError as error:
            raise ClientError(_explain_letter(error)) from None
        except (http.client.HTTPException, ConnectionError, OSError, ValueError) as error:
            raise kind(self._explain(error, spoke_http=kind is StreamBrokenError)) from None

    def _explain(self, error: Exception, *, spoke_http: bool) -> str:
        """Return what is wrong with the server's answer, or why there was none."""
        from ssl import SSLError

        from shoal.node.client.tls import explain_handshake, speaks_tls

        if isinstance(error, SSLError):
            return explain_handshake(self.url, error, has_certificate=self._client_cert is not None)
        if isinstance(error, OSError) and not isinstance(error, ConnectionError):
            return f"{self.url} cannot be reached: {error.strerror or error}"
        if not self._tls and not spoke_http and speaks_tls(self._host, self._port):
            return f"{self.url} speaks TLS: give https:// instead of http://"
        if isinstance(error, http.client.RemoteDisconnected):
            return f"{self.url} gave no HTTP answer: is it an agent's gossip address? Give its HTTP address"
        reason = type(error).__name__ if isinstance(error, http.client.HTTPException) else str(error)
        return f"{self.url} did not give an HTTP answer ({reason}): is it an agent?"


def segment(text: str) -> str:
    """Quote a path segment, slashes included.

    Raises:
        ClientError: it cannot be sent, or is empty: the path would be another one.
    """
    if not text:
        raise ClientError("the name or id is empty")
    try:
        return quote(text, safe="")
    except UnicodeEncodeError as error:
        raise ClientError(_explain_letter(error)) from None


def _explain_letter(error: UnicodeEncodeError) -> str:
    """Return which letter cannot be sent; bytes of a command line that are not UTF-8 come as surrogates."""
    letter = error.object[error.start]
    if error.encoding == "utf-8":
        return f"text for an agent is UTF-8, and '{letter}' is not: does this terminal use another encoding?"
    return f"'{letter}' cannot be in a token"


def _split_url(url: str) -> tuple[bool, str, int]:
    text = url.strip()
    try:
        parts = urlsplit(text if "://" in text else f"http://{text}")
        host, port = parts.hostname, parts.port
    except ValueError:
        host, port, parts = None, None, urlsplit("")
    if (
        parts.scheme not in ("http", "https")
        or not host
        or parts.path not in ("", "/")
        or parts.query
        or parts.username
    ):
        raise ClientError(f"{url!r} is no HTTP address: give http://host:port, as in {DEFAULT_URL}")
    tls = parts.scheme == "https"
    return tls, host, port if port is not None else (443 if tls else 4646)


def _bracket(host: str) -> str:
    return f"[{host}]" if ":" in host else host


def _read_body(response: http.client.HTTPResponse) -> bytes:
    body = response.read(BODY_SIZE_MAX + 1)
    if len(body) > BODY_SIZE_MAX:
        raise ValueError(f"over {BODY_SIZE_MAX >> 20} MiB")
    if response.length:  # read(n) does not report a body that ended early
        raise http.client.IncompleteRead(body, response.length)
    return body
