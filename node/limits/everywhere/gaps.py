"""Gaps: the agents of a machine that its rules do not reach, and the words for them. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from node.base.config.shared_rules import short_hash
from node.base.messages.everywhere import GAP_COUNT_MAX, GAP_NAME_BYTES_MAX, Gap
from node.hooks.plugins.logins import ADD_LOGINS
from node.limits.hold.records import plain

NO_HOOKS = "no_hooks"
BROKEN_HOOKS = "broken_hooks"
UNGUARDED = "unguarded"
OTHER_AGENT = "other_agent"
COMMAND = "command"
OUTDATED = "outdated"
UNCOUNTED = "uncounted"
RESTART = "hivemesh down && hivemesh up -d"
SWITCHED_OFF = "switched_off"
UNCHECKED = "unchecked"

_WORDS = {
    NO_HOOKS: ("no hooks for sessions started by hand: {}", ADD_LOGINS),
    BROKEN_HOOKS: ("the hooks of {} do not work", "hivemesh doctor"),
    UNGUARDED: ("session {} runs without hooks; restart it", None),
    OTHER_AGENT: ("sessions of {} run without hooks, so HiveMesh cannot check their tool calls", None),
    COMMAND: ("task {} runs an agent without hooks; use delegate for it", None),
    OUTDATED: ("the rules for {} cannot be written", "hivemesh doctor"),
    UNCOUNTED: ("limits count the login {} only after a restart of HiveMesh", RESTART),
    SWITCHED_OFF: ("the settings of {} switch the hooks off", "hivemesh status"),
    UNCHECKED: ("its hooks could not be checked yet", "hivemesh doctor"),
}
_OF_LATER_VERSION = ("some agents escape: {}", "hivemesh doctor")


def gaps_of(kind: str, names: Sequence[str]) -> list[Gap]:
    """Return the gap that stands for all things of one kind; none without any."""
    if not names:
        return []
    if len((listed := ", ".join(names)).encode(errors="replace")) <= GAP_NAME_BYTES_MAX:
        names = [listed]
    return [Gap(kind, plain(names[0], GAP_NAME_BYTES_MAX), min(len(names), GAP_COUNT_MAX))]


def lines_digest(ids: Iterable[str]) -> bytes:
    """Hash the ids of a machine's lines, so that an earlier report never confirms a new line."""
    return bytes.fromhex(short_hash(" ".join(sorted(ids))))


def gap_json(gap: Gap, machine: str, *, is_here: bool) -> dict[str, object]:
    """Convert a gap to the JSON object that scripts rely on."""
    words, fix = _WORDS.get(gap.kind, _OF_LATER_VERSION)
    name = plain(gap.first, GAP_NAME_BYTES_MAX)
    if gap.count > 1:
        name += f" (and {gap.count - 1} more)"
    fix_on = machine if fix and not is_here else None
    return {"kind": gap.kind, "text": words.format(name), "fix": fix, "fix_on": fix_on}
