"""Direct messages and queries: each arrives intact and at most once, and its sender learns the true outcome."""

from shoal.protocol.swim.values.delivery import (
    MessageEnded,
    MessageReceived,
    QueryEnded,
    QueryReceived,
    QueryResponded,
)
from shoal.protocol.ulid import MemberId
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.world import Step, World
from shoal.simulations.world.messaging import Request, TrackedQuery

LATE_S = 0.1
"""How long after its timeout a request may end, which allows for clock drift."""


class RequestChecker(Checker):
    """The checks that messages and queries share. A checker sees each step before the programs do."""

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._received: set[tuple[MemberId, bytes]] = set()
        self._ended: set[bytes] = set()

    def check_received(self, step: Step, sender: MemberId, payload: bytes) -> None:
        """Check that the payload was sent by this sender to this node, which has not received it before."""
        request = self.world.messaging.by_payload.get(payload)
        if request is None or request.sender.id != sender or step.node.id not in request.targets:
            self.violate(step.at, step.node, f"received {len(payload)} bytes that this sender did not send to it")
        elif (step.node.id, payload) in self._received:
            self.violate(step.at, step.node, f"received a request from {request.sender.name} twice")
        self._received.add((step.node.id, payload))

    def check_ended(self, step: Step, request: Request) -> None:
        """Check that a request ends once, and by its deadline unless the sender was paused."""
        deadline = max(request.started_at + request.timeout_s, step.node.paused_until)
        if request.payload in self._ended:
            self.violate(step.at, step.node, "ended a request twice")
        elif step.at > deadline + LATE_S:
            self.violate(step.at, step.node, f"ended a request {step.at - deadline:.3f} s after its deadline")
        self._ended.add(request.payload)


class MessagesOnce(RequestChecker):
    """A direct message arrives intact and at most once. Its sender gets an error unless it arrived."""

    name = "messages-once"

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Compare arrivals and outcomes with what was sent."""
        node = step.node
        for effect in step.effects:
            if type(effect) is MessageReceived:
                self.check_received(step, effect.sender, effect.payload)
            elif type(effect) is MessageEnded:
                message = self.world.messaging.messages.get((node.id, node.life, effect.id))
                if message is None:
                    self.violate(step.at, node, "ended a message that it did not send")
                    continue
                self.check_ended(step, message)
                if effect.error is None and not message.has_arrived and message.targets != (node.id,):
                    self.violate(step.at, node, "reported success for a message that did not arrive")


class QueriesExact(RequestChecker):
    """A query and each response arrive intact and at most once. The summary names exactly who did not respond."""

    name = "queries-exact"

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Compare arrivals, responses and summaries with what the programs did."""
        node, just_responded = step.node, set[tuple[int, MemberId]]()
        for effect in step.effects:
            if type(effect) is QueryReceived:
                self.check_received(step, effect.asker, effect.payload)
            elif type(effect) is QueryResponded or type(effect) is QueryEnded:
                query = self.world.messaging.queries.get((node.id, node.life, effect.id))
                if query is None:
                    self.violate(step.at, node, "reported on a query that it did not start")
                    continue
                responded = query.responded | {member for id, member in just_responded if id == effect.id}
                if isinstance(effect, QueryEnded):
                    self._check_summary(step, query, effect, responded)
                else:
                    self._check_response(step, query, effect, responded)
                    just_responded.add((effect.id, effect.member))

    def _check_response(
        self, step: Step, query: TrackedQuery, effect: QueryResponded, responded: set[MemberId]
    ) -> None:
        if query.answers.get(effect.member) != effect.payload:
            self.violate(step.at, step.node, "reported a response that the member did not give")
        elif effect.member in responded or query.ended_at is not None:
            self.violate(step.at, step.node, "reported a response twice, or after the query had ended")

    def _check_summary(self, step: Step, query: TrackedQuery, effect: QueryEnded, responded: set[MemberId]) -> None:
        self.check_ended(step, query)
        named, missing = sorted((*effect.declined, *effect.unfinished)), sorted(set(query.targets) - responded)
        if named != missing:
            self.violate(step.at, step.node, f"named {len(named)} members, not the {len(missing)} without a response")
        if any(query.answers.get(member, b"") is not None for member in effect.declined):
            self.violate(step.at, step.node, "reported that a member declined, which it did not")
