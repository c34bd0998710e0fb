"""The merge of two versions of a Markdown text, which never puts a line under another heading. No I/O.

Machines merge on their own and must get equal results, so it does not call their git, whose versions differ.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from node.learning.memory.outline import Block, Context, contexts_of, outline_of, unchanged_lines

LINES_MAX = 2_000
"""Lines of a note that is merged; two versions of a longer one give a conflict copy."""


@dataclass(frozen=True, slots=True)
class Line:
    """A line with the ids that it has in every version; it has several if several machines wrote it."""

    text: str
    ids: frozenset[bytes] = frozenset()


class Version:
    """One side of a merge. ``seen`` has the ids of its past lines, which stand for the common base."""

    def __init__(self, lines: Sequence[Line], seen: Collection[bytes]) -> None:
        self.lines = lines
        self.root = outline_of([one.text for one in lines])
        self.ids = {id_ for one in lines for id_ in one.ids}
        self.deleted = set(seen) - self.ids
        self.seen = self.deleted | self.ids


def merge_texts(base: Sequence[str], first: Sequence[str], second: Sequence[str]) -> list[str] | None:
    """Merge two edits of a base by line, or else by block; None if both have changed the same block."""
    if max(map(len, (base, first, second))) > LINES_MAX:
        return None
    sides = first, second
    kept = [unchanged_lines(base, side) for side in sides]
    contexts = [set(contexts_of(side)) for side in sides]
    if (merged := _diff3(base, sides, kept)) is not None and _keeps_meaning(base, first, second, merged):
        return merged
    texts = {context[-1] for context in contexts[0] | contexts[1] if context}
    if any(context and context[-1] not in texts for context in contexts_of(base)):
        return None
    ids, versions = [b"%d" % at for at in range(len(base))], []
    for number, (side, old) in enumerate(zip(sides, kept, strict=True)):
        own = (ids[old[at]] if at in old else b"%d %d" % (number, at) for at in range(len(side)))
        versions.append(Version([Line(text, frozenset([id_])) for text, id_ in zip(side, own, strict=True)], ids))
    joined = join_blocks(*versions)
    return None if joined is None else [one.text for one in joined]


def _diff3(base: Sequence[str], sides: Sequence[Sequence[str]], kept: Sequence[dict[int, int]]) -> list[str] | None:
    """Take each stretch between lines that both have kept from the side that changed it; None if both did."""
    texts = base, *sides
    in_first, in_second = ({was: at for at, was in one.items()} for one in kept)
    stable = [(was, at, in_second[was]) for was, at in in_first.items() if was in in_second]
    merged: list[str] = []
    starts = [0, 0, 0]
    for ends in (*stable, tuple(map(len, texts))):
        old, first, second = (text[start : end + 1] for text, start, end in zip(texts, starts, ends, strict=True))
        if first != second and old not in (first, second):
            return None
        merged += second if first == old else first
        starts = [end + 1 for end in ends]
    return merged


def _keeps_meaning(*texts: Sequence[str]) -> bool:
    """Tell from base, both sides and their merge whether each line stands where one of the sides has put it."""
    base, first, second, merged = (
        Counter((*context[:-1], line) for line, context in zip(lines, contexts_of(lines), strict=True) if context)
        for lines in texts
    )
    # A line that both have added under one heading stands once, though they put it in different places.
    return merged == (base & first & second) + ((first | second) - base)


@dataclass(slots=True, eq=False)
class _Kept:
    """A block of the result, with its lines and the blank ones before it."""

    block: Block
    gap: list[Line]
    lines: list[Line]
    children: list[_Kept]


@dataclass(frozen=True, slots=True)
class _Standing:
    """A block's context, and whether that has a line which the other side has never seen, or has deleted."""

    context: Context = ()
    has_new: bool = False
    has_deleted: bool = False

    def yields_to(self, other: _Standing) -> bool:
        """Tell whether only the other side has changed the context, as by renaming a heading."""
        if self.context == other.context or self.has_new or other.has_deleted:
            return False
        return other.has_new or self.has_deleted


def join_blocks(first: Version, second: Version) -> list[Line] | None:
    """Join the blocks of two versions under their own headings, without those that one side has deleted.

    A deleted heading stays if the other side has added to it. Of a block that both have changed, both versions stay.

    Returns:
        The lines; None if they would read as another outline, as after a code fence that is not closed.
    """
    joined = _unite(_surviving(first, second), _surviving(second, first), first.deleted | second.deleted)
    placed = list(_flatten(joined))
    if contexts_of([line.text for line, _ in placed]) != [context for _, context in placed]:
        return None
    return [line for line, _ in placed]


def _standings(own: Version, other: Version) -> dict[Block, _Standing]:
    found = {own.root: _Standing()}
    for parent in (own.root, *own.root.walk()):
        for block in parent.children:
            ids = [own.lines[at].ids for at in block.lines]
            found[block] = _Standing(
                block.context,
                found[parent].has_new or any(one.isdisjoint(other.seen) for one in ids),
                found[parent].has_deleted or any(one <= other.deleted for one in ids),
            )
    return found


def _surviving(own: Version, other: Version) -> list[_Kept]:
    """Return a side's outline without the blocks that the other side has deleted, changed or moved."""
    here = _standings(own, other)
    there = {
        id_: standing
        for block, standing in _standings(other, own).items()
        for at in block.lines
        for id_ in other.lines[at].ids
    }

    def below(parent: Block, *, with_text: bool = False) -> Iterator[_Kept]:
        for block in parent.children:
            lines, children = [own.lines[at] for at in block.lines], list(below(block))
            living = (id_ for one in lines if one.text.strip() for id_ in one.ids - other.deleted)
            stays = any(id_ not in there or not here[block].yields_to(there[id_]) for id_ in living)
            if children and not stays and block.kind == "text":
                children = list(below(block, with_text=True))  # A paragraph comes back whole.
            if stays or children or (with_text and block.kind == "text"):
                yield _Kept(block, [own.lines[at] for at in block.gap], lines, children)

    return list(below(own.root))


def _unite(first: list[_Kept], second: list[_Kept], deleted: set[bytes]) -> list[_Kept]:
    """Merge two lists of blocks with one parent. What only the second has goes before its next common block."""
    twins = _pair(first, second)
    before: dict[_Kept, list[_Kept]] = {}
    pending: list[_Kept] = []
    for one in second:
        if (twin := twins.get(one)) is None:
            pending.append(one)
            continue
        before[twin], pending = pending, []
        twin.lines = _with_both_ids(twin.lines, one.lines)
        twin.children = _unite(twin.children, one.children, deleted)
        if [line.text for line in twin.gap] == [line.text for line in one.gap]:
            twin.gap = _with_both_ids(twin.gap, one.gap)
        else:
            twin.gap = min(twin.gap, one.gap, key=lambda gap: (any(line.ids <= deleted for line in gap), -len(gap)))
    united = [one for twin in first for one in (*before.get(twin, ()), twin)] + pending
    # Front matter stays first, and a heading would take over the lesser blocks behind it.
    united.sort(key=lambda one: (not one.block.context[0].startswith("---\n"), -one.block.level))
    return united


def _with_both_ids(first: list[Line], second: list[Line]) -> list[Line]:
    return [Line(one.text, one.ids | other.ids) for one, other in zip(first, second, strict=True)]


def _pair(first: list[_Kept], second: list[_Kept]) -> dict[_Kept, _Kept]:
    """Find the equal block in the first list for those of the second; among several, the one with the same id."""
    free: dict[Context, list[_Kept]] = {}
    for one in first:
        free.setdefault(one.block.context, []).append(one)
    twins = {}
    for needs_id in (True, False):
        for one in second:
            equal = free.get(one.block.context, [])
            fitting = (twin for twin in equal if not needs_id or twin.lines[0].ids & one.lines[0].ids)
            if one not in twins and (found := next(fitting, None)):
                twins[one] = found
                equal.remove(found)
    return twins


def _flatten(blocks: list[_Kept], *, under_heading: bool = True) -> Iterator[tuple[Line, Context]]:
    previous = None
    for one in blocks:
        gap = one.gap
        if under_heading and previous and not gap and one.block.kind != "heading":
            if "text" in (previous.block.kind, one.block.kind):
                gap = [Line("")]  # Or the two would be one paragraph.
        elif previous and previous.block.kind == one.block.kind == "item" and one.block.is_first:
            gap = []  # It parted the list from its heading.
        yield from ((line, ()) for line in gap)
        yield from ((line, one.block.context) for line in one.lines)
        yield from _flatten(one.children, under_heading=one.block.kind == "heading")
        previous = one
