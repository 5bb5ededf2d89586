"""The list of subjects. Each subject's module is imported only when it runs."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from importlib import import_module

from shoal.benchmarks.figure import Figure
from shoal.benchmarks.micro.scale import Scale

Run = Callable[[Scale], Iterator[Figure]]


@dataclass(frozen=True, slots=True)
class Subject:
    """One file of measurements."""

    name: str
    module: str
    about: str

    def run(self, scale: Scale) -> Iterator[Figure]:
        """Yield the subject's figures as they are measured."""
        measure: Run = import_module(f"shoal.benchmarks.micro.subjects.{self.module}").measure
        return measure(scale)


SUBJECTS = (
    Subject("codec", "codec", "encoding and decoding packets and sync frames"),
    Subject("crypto", "crypto", "encryption, signatures and key agreement"),
    Subject("handshake", "handshake", "both sides of a stream's handshake"),
    Subject("engine", "engine", "handling one packet, without I/O"),
    Subject("merge", "merge", "merging claims into the member list"),
    Subject("broadcast", "broadcast", "the broadcast queue"),
    Subject("view-hash", "view_hash", "the view hash"),
    Subject("sync", "sync", "time and bytes of a full sync between two nodes"),
    Subject("fact", "fact", "publishing, merging, storing and syncing facts"),
    Subject("catalog", "catalog", "many members with the same name, and thousands of services and checks"),
    Subject("turn", "turn", "how long the largest input of each kind blocks the event loop"),
    Subject("simulator", "simulator", "simulating one second of an idle cluster"),
    Subject("udp", "udp", "a plain UDP echo over the node's socket class"),
    Subject("receive", "receive", "CPU per received datagram, whole node"),
    Subject("flood", "flood", "probing while under a UDP flood"),
    Subject("idle", "idle", "startup time and idle cost of real agents"),
    Subject("up", "up", "startup time and memory of `shoal up` clusters"),
    Subject("http", "listing", "the member list over HTTP, compared with a bare route"),
)
BY_NAME = {subject.name: subject for subject in SUBJECTS}
