"""A claim, its bounds, and its forms in JSON and in sentences."""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Literal

from mesh.base.clock import rfc3339
from mesh.base.errors import Refused
from mesh.base.names import base32
from mesh.base.printable import duration, escaped
from node.base.agents.registry import find_hook
from node.base.operations.caller import ProcessKey
from node.coordination.claims.paths import overlaps
from node.coordination.roles.proven_caller import Party

SESSION_CLAIMS_MAX = 200
"""Claims of one session; a further one is refused, and a further edit replaces the one that was touched longest ago."""
REPOSITORY_CLAIMS_MAX = 5_000
"""Claims in one repository, of each mode; a further one is refused, and a further edit takes none."""
PATHS_MAX = 32
"""Paths of one claim; more are refused."""
WHY_BYTES_MAX = 200
"""Bytes of a claim's reason; a longer one is refused."""
LIFE_S_MIN, LIFE_S_MAX = 60, 8 * 3600
LIFE_S = 1_800
"""Seconds that a claim lasts unless another time is given."""
WAIT_S_MAX = 8 * 3600
"""Seconds that a claim may wait for its turn; a longer time is refused."""

Mode = Literal["soft", "exclusive"]
HolderKey = tuple[str, str, str]


@dataclass(frozen=True, slots=True)
class Claim:
    """The right of one party to change some paths of a repository.

    Attributes:
        repository: The repository's id in all its clones, as 32 hexadecimal digits.
        paths: Relative to the top; a folder covers all below it.
        since_ms: When it was granted, or queued, by this machine's clock.
        expires_ms: Its end by this machine's clock.
        token: Of an exclusive claim; it only rises in a repository.
        top: The holder's work tree; empty if that is on another machine.
        folds: The holder's file system ignores letter case.
        process: The agent's process, with which the claim ends; None for a person, and on another machine.
        automatic: An edit took it.
        shared: The other sessions that a person allowed to write, each with the path.
    """

    id: str
    mode: Mode
    repository: str
    project: str
    paths: tuple[str, ...]
    holder: Party
    since_ms: int
    expires_ms: int
    why: str = ""
    state: Literal["held", "queued", "lost"] = "held"
    token: int | None = None
    top: str = ""
    branch: str = ""
    folds: bool = False
    process: ProcessKey | None = None
    automatic: bool = False
    shared: tuple[tuple[str, str], ...] = ()

    def overlap(self, paths: tuple[str, ...], *, folds: bool = False) -> str | None:
        """Return the first of its paths that covers one of some others, or lies below one."""
        return next(
            (own for own in self.paths for path in paths if overlaps(own, path, folds=folds or self.folds)), None
        )


@dataclass(frozen=True, slots=True)
class Claimant:
    """A party of this machine that claims or writes, with its agent's process if that is known."""

    party: Party
    process: ProcessKey | None = None

    @property
    def key(self) -> str:
        """The text by which a keeper knows it; ``/clear`` does not change it."""
        party = self.party
        if party.kind == "session":
            return (
                f"{party.agent} {self.process.pid} {self.process.start_ticks}"
                if self.process and belongs_to_process(party.agent)
                else f"{party.agent} {party.session}"
            )
        return f"task {party.task}" if party.task else "person"


def belongs_to_process(agent: str) -> bool:
    """Tell whether the claims of an agent's session stay with its process, which goes on after ``/clear``."""
    hook = find_hook(agent)
    return hook is not None and hook.clears_in_process


def new_claim_id() -> str:
    """Make a random id."""
    return base32(os.urandom(10))[:12]


def holder_key(party: Party) -> HolderKey:
    """Return the fields that tell one holder from another."""
    if party.session:
        return party.node, party.agent, party.session
    return party.node, party.kind, party.task


def holder_name(party: Party) -> str:
    """Name a holder in a sentence, with its machine."""
    if party.kind == "person":
        who = "a person"
    elif party.session:
        who = f"{party.role} (session {party.session[:8]})" if party.role else f"session {party.session[:8]}"
    else:
        who = f"task {party.task[:12]}" if party.task else "an agent" if party.kind == "session" else "HiveMesh"
    return escaped(f"{who} on {party.name}")


def refusal(claim: Claim, path: str, now_ms: int) -> Refused:
    """Build the error for a path that somebody else holds."""
    age = duration((now_ms - claim.since_ms) / 1000, 1)
    message = f"{escaped(path)} is held by {holder_name(claim.holder)} since {age} ago"
    return Refused(message, reason="claimed", hint="to wait for your turn, add --wait 10m")


def claim_json(claim: Claim) -> dict[str, object]:
    """Return a claim as ``claim --json`` prints it."""
    holder = claim.holder
    return {
        "claim": claim.id or None,
        "token": claim.token,
        "mode": claim.mode,
        "repository": claim.repository or None,
        "project": claim.project or None,
        "paths": list(claim.paths),
        "node": holder.node,
        "name": holder.name,
        "agent": holder.agent or None,
        "session": holder.session or None,
        "role": holder.role or None,
        "task": holder.task or None,
        "branch": claim.branch or None,
        "why": claim.why or None,
        "state": claim.state,
        "automatic": claim.automatic,
        "since": rfc3339(claim.since_ms),
        "expires_at": rfc3339(claim.expires_ms),
    }


def event_fields(claim: Claim) -> dict[str, object]:
    """Return the fields that every ``claim.*`` event of the journal has."""
    fields = claim_json(claim)
    return {name: fields[name] for name in ("claim", "token", "mode", "project", "paths", "agent", "session", "task")}
