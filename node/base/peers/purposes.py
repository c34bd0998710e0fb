"""The purposes for which machines open channels, each with who may open it and its limits.

The table is closed, and is applied before a handler sees a channel, so a handler that forgets to ask whose machine it
is gives nothing away. It checks owner and role; the settings behind a right are checked where the effect happens.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass

from mesh.base.ports import NOT_SERVED, Member
from node.base.peers.rights import BRAKE, INSTALL, READ, RUN, SPEAK, Right, roles_for
from node.base.system.build import IS_TRIAL

# Released versions search the words with which a channel is closed, so these are part of the protocol.
BUSY = "busy"
ONLY_FOR = "only for machines"
NO_CLAIMS = "no claims"
"""Closing words of a machine that has never had a claim."""
AT_ONCE = 32
"""Channels served at once for a purpose that declares no bound; the next one fails as busy."""
TASKS_AT_ONCE = 128
"""Bound of the purposes that a task or an answer to it uses; the next channel is closed as busy."""


@dataclass(frozen=True, slots=True)
class Purpose:
    """A kind of channel. It names no message, because a node loads those only when it needs them.

    Attributes:
        number: Its number on the wire.
        name: Its name in a refusal and in the log.
        right: The right that it serves; single operations may need a higher one. None if it needs none of the five.
        own_only: Only machines of this machine's owner may open it; else every member, and the handler decides.
        role: Role that the machine needs in place of one for the right, or empty.
        at_once: Channels that are served at a time; :func:`node.base.peers.serving.serve` shares them out.
        serve_s: Time after which a handler is cancelled.
        failure_words: The server's closing words after an error or at the time limit. If empty, they are those of
            :func:`node.base.peers.channels.closing`.
        done_words: The opener's closing words, whatever happened; if empty, likewise.
    """

    number: int
    name: str
    right: Right | None = None
    own_only: bool = True
    role: str = ""
    at_once: int = AT_ONCE
    serve_s: float = math.inf
    failure_words: str = ""
    done_words: str = ""

    @property
    def numbers(self) -> range:
        """The number in the form that ``Channels.incoming`` takes."""
        return range(self.number, self.number + 1)


# The mesh serves these three by itself.
PURPOSE_CIRCUIT = Purpose(20, "circuit", own_only=False)
PURPOSE_ROTATION = Purpose(32, "key rotation", own_only=False)
PURPOSE_PROMOTION = Purpose(34, "owner's key", role="admin")

PURPOSE_INVITES = Purpose(40, "invites to forward", own_only=False, role="admin", failure_words="refused")
PURPOSE_JOIN = Purpose(41, "forwarded join", own_only=False, role="relay", at_once=16, serve_s=120)
PURPOSE_OBSERVED = Purpose(26, "observed address", own_only=False, serve_s=10)
PURPOSE_PUNCH = Purpose(27, "hole punch", own_only=False, serve_s=20)
PURPOSE_OFFER = Purpose(64, "task offer", RUN, own_only=False, at_once=TASKS_AT_ONCE)
PURPOSE_FOLLOW = Purpose(65, "task output", own_only=False, at_once=TASKS_AT_ONCE)
PURPOSE_CANCEL = Purpose(66, "task cancellation", own_only=False, at_once=TASKS_AT_ONCE)
PURPOSE_ANSWER = Purpose(67, "answer", own_only=False, at_once=TASKS_AT_ONCE)
PURPOSE_STATES = Purpose(81, "task states", own_only=False, at_once=TASKS_AT_ONCE)
PURPOSE_CAPACITY = Purpose(92, "capacity", RUN, own_only=False, at_once=16)
PURPOSE_LEND = Purpose(94, "task environment", RUN, own_only=False, at_once=64)
PURPOSE_INPUT = Purpose(97, "task input", own_only=False, at_once=TASKS_AT_ONCE)
PURPOSE_SESSION = Purpose(
    100, "session turns", READ, at_once=64, serve_s=10, failure_words="refused", done_words="done"
)
PURPOSE_INBOX = Purpose(102, "session prompt", READ, serve_s=10)
PURPOSE_SAY = Purpose(110, "session message", SPEAK, at_once=64, serve_s=22, failure_words="refused", done_words="done")
PURPOSE_SHARE = Purpose(
    122, "shared project", READ, own_only=False, at_once=1_024, failure_words="refused", done_words="done"
)
PURPOSE_SYNC = Purpose(140, "offer of files", INSTALL, at_once=8, serve_s=30)
PURPOSE_TERMINAL = Purpose(160, "terminal order", SPEAK, at_once=64)
PURPOSE_ATTACH = Purpose(170, "terminal keys", SPEAK, at_once=128, failure_words="refused", done_words="done")
PURPOSE_SCREEN = Purpose(180, "terminal screen", SPEAK, at_once=256, failure_words="refused", done_words="done")
PURPOSE_REACH = Purpose(190, "way to a session", SPEAK, at_once=192)
PURPOSE_DIRECTIONS = Purpose(199, "directions for a step", serve_s=10)
PURPOSE_MOVE = Purpose(200, "session move", SPEAK, at_once=16, failure_words="done", done_words="done")
PURPOSE_LOOK = Purpose(
    215, "look at the fleet", READ, at_once=16, serve_s=5, failure_words="refused", done_words="done"
)
PURPOSE_SPEND = Purpose(220, "spending", READ, at_once=64, failure_words="done", done_words="done")
PURPOSE_HOLD = Purpose(230, "hold", BRAKE, at_once=16)
PURPOSE_END_COMMANDS = Purpose(232, "end of commands", SPEAK, at_once=128, serve_s=15)
PURPOSE_REPORT = Purpose(240, "report", READ, serve_s=10, failure_words="refused", done_words="done")
PURPOSE_CLOCK = Purpose(245, "clock", serve_s=5)
# Workers and relays report the end of their updates on it, so its handler checks the role for an offer.
PURPOSE_UPDATE = Purpose(250, "update", at_once=4, serve_s=300)
PURPOSE_HANDOFFS = Purpose(251, "hand-overs", READ, role="member", at_once=8)
PURPOSE_JOBS = Purpose(252, "jobs", READ)
PURPOSE_PROFILE = Purpose(253, "profile", READ, role="member", serve_s=5, failure_words="refused")
PURPOSE_ROLES = Purpose(254, "roles", BRAKE, role="member", serve_s=10, failure_words="refused", done_words="done")
PURPOSE_MAIL = Purpose(255, "mail", BRAKE, role="member", serve_s=60, failure_words="failed", done_words="done")
PURPOSE_CLAIMS = Purpose(256, "soft claims", BRAKE, role="member", serve_s=3)
PURPOSE_KEEPER = Purpose(257, "exclusive claims", BRAKE, role="member")
PURPOSE_RECORD = Purpose(260, "conversations and skills", READ, role="member", at_once=8, serve_s=600)
PURPOSE_MEMORY = Purpose(261, "notes on projects", READ, role="member", at_once=16, serve_s=60)
PURPOSE_PUBLISH = Purpose(262, "published index", own_only=False, serve_s=1_800)
PURPOSE_SEARCH = Purpose(265, "search in conversations", READ, at_once=8, serve_s=40)
PURPOSE_OUTPUT = Purpose(420, "files of a workspace", own_only=False, at_once=8)
PURPOSE_DELETED = Purpose(424, "deleted output", role="worker", at_once=8, serve_s=60)
PURPOSE_PACKAGES = Purpose(425, "packages of a task", own_only=False, at_once=TASKS_AT_ONCE, serve_s=30)
PURPOSE_PHONE_PORT = Purpose(480, "port for phones", role="member")
PURPOSE_PHONE_PIPE = Purpose(482, "connection of a phone", role="relay", at_once=96)
PURPOSE_SPACE = Purpose(500, "stored data", READ, at_once=4, serve_s=600)
PURPOSE_SESSION_ENDED = Purpose(507, "end of a workspace", RUN, at_once=16, serve_s=60)
PURPOSE_CONFIG = Purpose(510, "settings", SPEAK, serve_s=600)
PURPOSE_START = Purpose(530, "start of a session", SPEAK, at_once=8, serve_s=360)
PURPOSE_UNCLAIMED = Purpose(680, "unclaimed work", READ, at_once=4, serve_s=10)

PURPOSES = tuple(one for one in globals().values() if isinstance(one, Purpose))


def refusal(purposes: Iterable[Purpose], number: int, opener: Member | None) -> str:
    """Return the reason why a machine may not open a channel, or an empty text if it may.

    Args:
        purposes: The whole table; any other number is refused.
        number: Purpose of the channel.
        opener: The linked machine, whose handshake proved that it is a member; None if its records are missing.
    """
    purpose = next((one for one in purposes if one.number == number), None)
    if purpose is None:
        return NOT_SERVED
    if IS_TRIAL and purpose != PURPOSE_CIRCUIT:
        return BUSY
    if purpose.own_only and not (opener is not None and opener.mine and opener.is_in):
        return f"{purpose.name}: {ONLY_FOR} of the same owner"
    roles = (purpose.role,) if purpose.role else roles_for(purpose.right) if purpose.right and purpose.own_only else ()
    if roles and (opener is None or opener.roles.isdisjoint(roles)):
        return f"{purpose.name}: {ONLY_FOR} with the role {' or '.join(roles)}"
    return ""
