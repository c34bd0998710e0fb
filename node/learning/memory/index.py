"""The index ``MEMORY.md`` as one entry for each line. No I/O."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from itertools import count

from mesh.base.codec import encode
from mesh.base.crypto import digest
from node.base.messages.memory import ID_BYTES, LAST_MS, LAST_PLACE, Entry
from node.learning.memory.outline import unchanged_lines
from node.learning.memory.text_merge import Line, Version, join_blocks

_GAP = 1 << 16
_ORIGIN_BYTES = 15
"""Length of the salt of a line that got another place; no other salt has it."""


def hash_of(*parts: bytes) -> bytes:
    """Hash parts of notes."""
    return digest(*parts, size=ID_BYTES, person=b"hivemesh-note")


def id_of(entry: Entry) -> bytes:
    """Return the id of an entry."""
    return hash_of(encode(entry))


def origin_of(entry: Entry) -> bytes:
    """Return the start of a line's first id, by which its deletion still applies after a merge has moved it."""
    return entry.salt if len(entry.salt) == _ORIGIN_BYTES else id_of(entry)[:_ORIGIN_BYTES]


def deleted_origins(entries: Iterable[Entry], removed: Iterable[bytes]) -> set[bytes]:
    """Return the origins of the lines that an index once had, and has not merely moved."""
    return {id_[:_ORIGIN_BYTES] for id_ in removed} - set(map(origin_of, entries))


def _order(entry: Entry) -> tuple[int, str, int]:
    return entry.place, entry.text, entry.repeat


def ordered(entries: Iterable[Entry]) -> list[list[Entry]]:
    """Order the index; a line that several machines have added stands once, with all its entries."""
    lines: dict[tuple[str, int], list[Entry]] = {}
    for entry in sorted(entries, key=_order):
        lines.setdefault((entry.text, entry.repeat), []).append(entry)
    return list(lines.values())


def edit(before: Iterable[Entry], texts: list[str], new: Entry) -> tuple[Entry, ...]:
    """Keep the entries of unchanged lines, and make the others from ``new``."""
    old = ordered(before)
    kept = unchanged_lines([same[0].text for same in old], texts)
    return _place([(text, old[kept[at]] if at in kept else []) for at, text in enumerate(texts)], new, ())


def merge(sides: Sequence[tuple[Collection[Entry], Collection[bytes]]], new: Entry) -> tuple[tuple[Entry, ...], str]:
    """Merge two indexes, each given as its entries and its removed ids.

    Returns:
        The entries. If the two cannot be joined, these show one side, and the text of the other comes with them.
    """
    versions = []
    for entries, gone in sides:
        lines = [Line(same[0].text, frozenset(map(origin_of, same))) for same in ordered(entries)]
        versions.append(Version(lines, deleted_origins(entries, gone)))
    first, second = sorted(
        versions, key=lambda one: ([line.text for line in one.lines], [sorted(line.ids) for line in one.lines])
    )
    joined, left_over = join_blocks(first, second), ""
    if joined is None:
        joined, left_over = list(first.lines), "".join(f"{line.text}\n" for line in second.lines)
    removed = {id_ for _, gone in sides for id_ in gone}
    every = (one for entries, _ in sides for one in entries)
    # Of a line's entries the last in this order counts, and only for one line of the result.
    ranked = sorted(every, key=lambda one: (id_of(one) not in removed, _order(one), id_of(one)))
    free = {(origin_of(one), one.text): one for one in ranked}
    deleted, wanted = first.deleted | second.deleted, []
    for line in joined:
        keys = ((id_, line.text) for id_ in sorted(line.ids - deleted))
        wanted.append((line.text, sorted((free.pop(key) for key in keys if key in free), key=_order)))
    return _place(wanted, new, removed), left_over


def _place(lines: list[tuple[str, list[Entry]]], new: Entry, removed: Collection[bytes]) -> tuple[Entry, ...]:
    """Give lines entries that sort in this order and do not fold, and change as few of their entries as possible."""
    unique = {(text, same[0].repeat): at for at, (text, same) in enumerate(lines) if same}
    fixed = _longest_rising({at: lines[at][1][0] for at in sorted(unique.values())})
    taken = {(one.text, one.repeat) for one in fixed.values()}
    after: list[Entry] = []
    last = 0, "", -1
    for at, (text, same) in enumerate(lines):
        if (own := fixed.pop(at, None)) and _order(own) > last:
            place, repeat = own.place, own.repeat
        else:
            if (following := next(iter(fixed), None)) is None:
                # By the time, so that the lines which two machines append are not interleaved.
                place = max(last[0] + _GAP, new.at_ms << 20)
            else:
                place = last[0] + max(1, (fixed[following].place - last[0]) // (following - at + 1))
            place = min(place, LAST_PLACE)
            repeat = own.repeat if own else next(number for number in count() if (text, number) not in taken)
            taken.add((text, repeat))
        last = place, text, repeat
        if not same:
            after.append(_unused(replace(new, text=text, place=place, repeat=repeat), removed))
        for one in same:
            is_in_place = _order(one) == last or (one is not same[0] and one.repeat == repeat and one.place > place)
            if is_in_place and not (removed and id_of(one) in removed):
                after.append(one)
            else:
                after.append(_unused(replace(one, salt=origin_of(one), place=place, repeat=repeat), removed))
    return tuple(after)


def _unused(entry: Entry, removed: Collection[bytes]) -> Entry:
    """Change an entry's time until its id is none that was removed."""
    while removed and id_of(entry) in removed:
        entry = replace(entry, at_ms=(entry.at_ms + 1) % LAST_MS)
    return entry


def _longest_rising(entries: dict[int, Entry]) -> dict[int, Entry]:
    """Return a longest subsequence that is in order already (patience sorting)."""
    ends: list[int] = []
    previous: dict[int, int | None] = {}
    for at, entry in entries.items():
        length = bisect_left(ends, _order(entry), key=lambda end: _order(entries[end]))
        previous[at] = ends[length - 1] if length else None
        ends[length : length + 1] = [at]
    chain = ends[-1:]
    while chain and (before := previous[chain[-1]]) is not None:
        chain.append(before)
    return {at: entries[at] for at in reversed(chain)}
