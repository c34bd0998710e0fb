"""Agreement on the rules for all machines, as an observed-remove set; no I/O.

As with holds, every machine publishes all lines in force on it, so a line outlives its author, and a machine's record
is its confirmation. Ends and allowances are published only where a person gave them: one that was passed on would
borrow the right to speak of the machine that passes it.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from mesh.base.codec import decode_untrusted, encode
from mesh.base.errors import Usage
from mesh.base.names import NodeId
from node.base.config.shared_rules import SharedRules, line_id, short_hash, travelling_text
from node.base.messages.everywhere import IDS_MAX, REPOSITORIES_MAX, Allowance, Enforcement, RulesBody, SharedLine
from node.limits.hold.merge import BODY_BYTES_MAX, ENDS_TOLD_MS

PAGES_MAX = 20
"""Records with lines, which suffice for all that a machine stores. Each other field has one."""


@dataclass(frozen=True, slots=True)
class Told:
    """Content of all records of one machine, in the forms of :class:`SharedRules`, and its rights here."""

    lines: Mapping[str, tuple[str, str]] = field(default_factory=dict)
    ends: frozenset[str] = frozenset()
    refusals: frozenset[str] = frozenset()
    grants: Mapping[str, int] = field(default_factory=dict)
    may_brake: bool = False
    may_speak: bool = False
    report: Enforcement | None = None
    repositories: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Identities of a line's project, by the text of the line."""


def read_rules_untrusted(data: bytes) -> RulesBody:
    """Decode the content of a record, without the lines that are no rules or must not travel.

    Raises:
        Malformed: It is none.
    """
    body, lines = decode_untrusted(RulesBody, data, bytes_max=2 * BODY_BYTES_MAX), []
    for line in body.lines:
        with suppress(Usage):
            lines += [line] * (travelling_text(line.text) == line.text)
    return replace(body, lines=tuple(lines))


def told(found: Collection[RulesBody], *, may_brake: bool, may_speak: bool) -> Told:
    """Join the records of one machine."""
    return Told(
        {line_id(one.salt.hex(), one.text): (one.salt.hex(), one.text) for body in found for one in body.lines},
        frozenset(one.hex() for body in found for one in body.ends),
        frozenset(one.hex() for body in found for one in body.refusals),
        {one.count.hex(): one.bound for body in found for one in body.allowances},
        may_brake,
        may_speak,
        next((body.report for body in found if body.report), None),
        {one.text: one.repositories for body in found for one in body.lines if one.repositories},
    )


def merged(state: SharedRules, published: Mapping[NodeId, Told], me: NodeId, now_ms: int) -> SharedRules:
    """Take the ends of the machines that may speak here, and the lines of those that may brake.

    This machine's own records bring back what a lost file had.
    """
    listed = {*state.lines, *(id_ for theirs in published.values() for id_ in theirs.lines)}
    for node, theirs in published.items():
        # Only ends of known lines, else a machine could push the others out of the bounded memory.
        if theirs.may_speak and (ends := sorted((theirs.ends & listed) - state.ended.keys())):
            state = state.without(ends, now_ms if node == me else 0)
    for theirs in sorted(published.values(), key=lambda one: not one.may_speak):
        for id_, (salt, text) in theirs.lines.items() if theirs.may_brake else ():
            if id_ not in state.lines and id_ not in state.ended and state.has_room(text):
                state = state.with_line(salt, text)
    return state


def by_date(key: str) -> str:
    """Put the date in place of the period's start in the key of a count, so that it is the same in all time zones from
    UTC-10 to UTC+13.
    """
    return re.sub(r"(?<=\|)\d{12,}(?=\|\Z)", lambda start: str((int(start[0]) + 48_600_000) // 86_400_000), key)


def refusal(id_: str, remover: NodeId) -> str:
    """Return the hash by which a machine says that it keeps a line which another has removed."""
    return short_hash(id_ + remover.hex())


def bodies(
    state: SharedRules,
    others: Mapping[NodeId, Told],
    now_ms: int,
    report: Enforcement | None = None,
    repositories_of: Callable[[str], Sequence[str]] = lambda _: (),
) -> dict[bytes, RulesBody]:
    """Return this machine's records by key; none if it has nothing to tell."""
    lines = [SharedLine(bytes.fromhex(salt), text) for salt, text in state.lines.values()]
    pages = _pages(_with_repositories(line, repositories_of(line.text)) for line in lines)
    if len(pages) > PAGES_MAX:  # Sessions tell the repositories too, and nothing else tells the lines.
        pages = _pages(lines)
    needed = {id_ for theirs in others.values() for id_ in theirs.lines}
    own = [id_ for id_, at_ms in state.ended.items() if at_ms and (id_ in needed or now_ms - at_ms < ENDS_TOLD_MS)]
    refused = (refusal(id_, node) for node, theirs in others.items() for id_ in theirs.ends & state.lines.keys())
    rest = (
        RulesBody(ends=_ids(sorted(reversed(own), key=lambda id_: id_ not in needed))),
        RulesBody(refusals=_ids(sorted(refused))),
        RulesBody(allowances=tuple(Allowance(bytes.fromhex(key), bound) for key, bound in state.grants.items())),
        RulesBody(report=report),
    )
    found = {**dict(enumerate(pages[:PAGES_MAX])), **dict(enumerate(rest, PAGES_MAX))}
    return {bytes([number]): body for number, body in found.items() if body != RulesBody()}


def _with_repositories(line: SharedLine, identities: Sequence[str]) -> SharedLine:
    line = replace(line, repositories=tuple(identities[-REPOSITORIES_MAX:]))
    while line.repositories and len(encode(RulesBody((line,)))) > BODY_BYTES_MAX:
        line = replace(line, repositories=line.repositories[1:])
    return line


def _pages(lines: Iterable[SharedLine]) -> list[RulesBody]:
    pages: list[RulesBody] = []
    for line in lines:
        if pages and len(encode(longer := RulesBody((*pages[-1].lines, line)))) <= BODY_BYTES_MAX:
            pages[-1] = longer
        else:
            pages.append(RulesBody((line,)))
    return pages


def _ids(ids: Iterable[str]) -> tuple[bytes, ...]:
    return tuple(map(bytes.fromhex, ids))[:IDS_MAX]
