"""Reads an agent's direct messages so that closing or canceling the reader loses none.

The stream only shows what is in the inbox. The reader acknowledges each message just before it returns it to the
program, and skips those that another reader has acknowledged first.
"""

from collections.abc import Generator
from contextlib import suppress
from http import HTTPStatus

from shoal.api.native.answers import MessageAnswer
from shoal.client.error import ClientError, RefusedError, UnreachableError
from shoal.client.event_feed import EventFeed
from shoal.client.exchange import HttpClient
from shoal.client.stream import Stream
from shoal.client.typed import typed_events

MESSAGES_PATH = "/v1/cluster/messages"
UNCONFIRMED_MAX = 4_096
"""As many as an inbox holds."""


class InboxReader:
    """One reader of an agent's inbox."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client
        self._unconfirmed: list[int] = []
        """Messages that the program has, but whose acknowledgment may not have reached the agent."""

    def peek(self) -> Stream[MessageAnswer]:
        """Open a stream of the messages, with their IDs, that removes none of them."""
        feed = EventFeed(self._client, path=MESSAGES_PATH, params={"peek": "true"}).open()
        return Stream(typed_events(feed), feed.close)

    def read(self) -> Stream[MessageAnswer]:
        """Open a stream that removes each message as it yields it."""
        waiting = self.peek()

        def claimed() -> Generator[MessageAnswer]:
            with waiting:
                yield from (message for message in waiting if self.claim(message.pop("id")))

        return Stream(claimed(), waiting.close)

    def claim(self, id: int) -> bool:
        """Acknowledge a message, and return whether to pass it to the program.

        If the agent does not respond, it may have removed the message, so this reader must deliver it.
        """
        is_new = id not in self._unconfirmed
        try:
            while self._unconfirmed:
                self._acknowledge(self._unconfirmed[-1])
                self._unconfirmed.pop()
            return is_new and self._acknowledge(id)
        except UnreachableError:
            if is_new:
                self._unconfirmed.append(id)
                del self._unconfirmed[:-UNCONFIRMED_MAX]
            return is_new
        except KeyboardInterrupt, SystemExit:  # the agent may have removed a message that the program will not get
            if is_new:
                self.requeue(id)
            raise

    def requeue(self, id: int) -> None:
        """Undo a successful `claim`, if the agent can be reached."""
        with suppress(ClientError):
            self._client.call("POST", f"{MESSAGES_PATH}/{id}/requeue")

    def _acknowledge(self, id: int) -> bool:
        try:
            self._client.call("POST", f"{MESSAGES_PATH}/{id}/ack")
        except RefusedError as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return False
        return True
