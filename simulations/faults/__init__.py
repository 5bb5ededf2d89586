"""Faults: what a plan can do to nodes (`process`, `joining`), the network (`link`) and keys (`key`).

`revocation` has an operator's decisions about members, `fact` what members publish, `attack` a member that attacks.
`messaging` has the events, queries and direct messages of programs.
"""

from shoal.simulations.faults.attack import Attack
from shoal.simulations.faults.fact import PutFact, PutFacts, RemoveFact, RemoveFacts
from shoal.simulations.faults.fault import Fault
from shoal.simulations.faults.key import AddKey, ReplaceKey, RetireKeys, UseKey
from shoal.simulations.faults.link import BlockDatagrams, Cut, Disorder, Flap, LimitDatagrams, Lose, ResetStreams
from shoal.simulations.faults.messaging import Ask, Fire, ForgeEvents, SendMessage
from shoal.simulations.faults.process import (
    Block,
    Crash,
    Drift,
    ForceLeave,
    Join,
    Jump,
    Leave,
    Pause,
    Restart,
    Retag,
    Start,
    Starve,
    Stop,
    Stutter,
    Twin,
)
from shoal.simulations.faults.revocation import Invite, Reinstate, Renew, Revoke

AnyFault = (
    AddKey
    | Ask
    | Attack
    | Block
    | BlockDatagrams
    | LimitDatagrams
    | Crash
    | Cut
    | Disorder
    | Drift
    | Fire
    | Flap
    | ForceLeave
    | ForgeEvents
    | Invite
    | Join
    | Jump
    | Leave
    | Stop
    | Lose
    | Pause
    | PutFact
    | PutFacts
    | Reinstate
    | RemoveFact
    | RemoveFacts
    | Renew
    | ReplaceKey
    | ResetStreams
    | Restart
    | Retag
    | RetireKeys
    | Revoke
    | SendMessage
    | Start
    | Starve
    | Stutter
    | Twin
    | UseKey
)

__all__ = [
    "AddKey",
    "AnyFault",
    "Ask",
    "Attack",
    "Block",
    "BlockDatagrams",
    "Crash",
    "Cut",
    "Disorder",
    "Drift",
    "Fault",
    "Fire",
    "Flap",
    "ForceLeave",
    "ForgeEvents",
    "Invite",
    "Join",
    "Jump",
    "Leave",
    "LimitDatagrams",
    "Lose",
    "Pause",
    "PutFact",
    "PutFacts",
    "Reinstate",
    "RemoveFact",
    "RemoveFacts",
    "Renew",
    "ReplaceKey",
    "ResetStreams",
    "Restart",
    "Retag",
    "RetireKeys",
    "Revoke",
    "SendMessage",
    "Start",
    "Starve",
    "Stop",
    "Stutter",
    "Twin",
    "UseKey",
]
