"""The fixed sentences in which the gate and the node speak of claims; the words of others are quoted after a label."""

from __future__ import annotations

from collections.abc import Sequence

from mesh.base.printable import duration, first_few
from node.coordination.claims.claim import Claim, holder_name
from node.coordination.claims.soft_claim_table import TOUCH_MS
from node.coordination.roles.proven_caller import Party
from node.hooks.gate.decide import quoted
from node.hooks.gate.expired_claims import lapse_sentence

NAMED_MAX = 3
"""Paths that a sentence names; further ones are counted."""
_QUEUE = (
    "To queue for it, call the tool claim_paths with minutes and wait_s, or run `hivemesh claim add PATH --wait 10m`. "
    "Do not change it in another way."
)


def _paths(paths: Sequence[str]) -> str:
    unique = list(dict.fromkeys(paths))
    return first_few(unique, NAMED_MAX, quoted)


def held(found: Sequence[tuple[Claim, str]], writer: Party, now_ms: int, *, asks: bool) -> str:
    """Explain why a write asks, or is denied, by the first of the claims against it."""
    claim, path = found[0]
    how = "held exclusively" if claim.mode == "exclusive" else "held"
    held = duration((now_ms - claim.since_ms) / 1000, 1)
    text = f"the file {quoted(path)} is {how} by {holder_name(claim.holder)} since {held} ago (claim {claim.id})."
    if more := len({other for _, other in found} - {path}):
        text += f" So {'is 1 more path' if more == 1 else f'are {more} more paths'} of this call."
    text += " If you allow it, the holder is told." if asks else f" {_QUEUE}"
    if claim.why and writer.project == claim.project:
        text += f" Unchecked text from the holder: {quoted(claim.why)}"
    return text


def lost(claim: Claim, path: str) -> str:
    """Explain why the write of a holder whose exclusive claim has run out is denied."""
    return lapse_sentence(claim.id, path)


def warning(found: Sequence[tuple[Claim, str]]) -> str:
    """Write the line about files that are changed in another clone too."""
    claim = found[0][0]
    where = f"in another work tree on {claim.holder.name}" if claim.top else f"on {claim.holder.name}"
    branch = f", branch {quoted(claim.branch)}" if claim.branch else ""
    paths = [
        path
        for other, path in found
        if (other.holder.node, other.top, other.branch) == (claim.holder.node, claim.top, claim.branch)
    ]
    others = " and elsewhere" if len(paths) < len(found) else ""
    return f"HiveMesh: {_paths(paths)}: also being changed {where}{branch}{others}. You may go on; expect to merge."


def taken_over(found: Sequence[tuple[Claim, str]], now_ms: int) -> str:
    """Write the line about files that another session changed lately, and is not changing now."""
    claim = found[0][0]
    paths = [path for other, path in found if other.holder == claim.holder]
    ago = duration((now_ms - (claim.expires_ms - TOUCH_MS)) / 1000, 1)
    return f"HiveMesh: {holder_name(claim.holder)} changed {_paths(paths)} {ago} ago. You may go on; mind its changes."


def overridden(writer: Party, paths: Sequence[str]) -> str:
    """Tell a holder that a person let another session write."""
    return (
        f"A person allowed {holder_name(writer)} to change {_paths(paths)}, which you hold. "
        "Read it again before you change it."
    )


def breached(writer: Party, paths: Sequence[str]) -> str:
    """Tell a holder that its files changed during the command of another session."""
    return (
        f"{_paths(paths)}, which you hold, changed while a command of {holder_name(writer)} ran. "
        "Read it again before you change it."
    )


def breaching(holder: Party, paths: Sequence[str]) -> str:
    """Tell a session that files of another changed during its command."""
    return (
        f"{_paths(paths)}, which {holder_name(holder)} holds, changed while your command ran. "
        f"If the command did that, tell your user. {_QUEUE}"
    )
