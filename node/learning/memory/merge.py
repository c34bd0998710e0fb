"""The merge of notes, as a set of entries that never change and of their removals. No I/O.

An edit removes the entries that its file showed, and adds new ones. So it cannot remove a text that its author has not
seen, and the union of two machines' sets is their merge, in any order (an observed-remove set). Where both
have edited one file, :func:`combine` adds the merge of its texts as one more edit.
"""

from __future__ import annotations

import re
import unicodedata
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import cache, partial
from itertools import count

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.printable import truncate
from node.base.messages.memory import (
    ENCODED_BYTES_MAX,
    ENTRIES_MAX,
    ID_BYTES,
    LAST_MS,
    NAME_BYTES_MAX,
    NOTE_BYTES_MAX,
    REMOVAL_BYTES,
    REMOVALS_MAX,
    TEXT_BYTES_MAX,
    Entry,
    Notebook,
    NotedRepository,
)
from node.learning.memory import index
from node.learning.memory.index import hash_of, id_of
from node.learning.memory.outline import contexts_of
from node.learning.memory.text_merge import merge_texts

INDEX = "MEMORY.md"
MARK = re.compile(r"[orn][0-9a-f]{12}")
DEPTH_MAX = 8
"""Levels of subfolders; deeper notes stay on their machine."""
MERGES_MAX = 8
"""Merges of a note without an edit between them; then it gets a conflict copy, so that the machines come to rest."""
_SLASH = "\N{DIVISION SLASH}"
"""Stands for ``/`` in an entry's name."""
_INDEX_COPY = re.compile(r"MEMORY\.conflict-[0-9a-f]{6}\.md")

Layout = dict[str, tuple[Entry, ...]]
"""The entries that each file shows."""


@dataclass(frozen=True, slots=True)
class Notes:
    """The notes on a repository, or a change to them: entries and the times of removals, both by id."""

    entries: Mapping[bytes, Entry] = field(default_factory=dict)
    removed: Mapping[bytes, int] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.entries or self.removed)

    def has_seen(self, id_: bytes) -> bool:
        """Tell whether an entry is or was among these notes."""
        return id_ in self.entries or id_ in self.removed


@dataclass(frozen=True, slots=True)
class Author:
    """The machine that records edits, with its time and a salt for new entries."""

    machine: str
    now_ms: int
    salt: bytes


def by_id(entries: Iterable[Entry]) -> dict[bytes, Entry]:
    """Map entries by their ids."""
    return {id_of(entry): entry for entry in entries}


def digest_of(key: str, notes: Notes) -> bytes:
    """Hash a repository's notes, so that two machines see whether they differ."""
    return hash_of(key.encode(), b"".join(sorted(notes.entries)), b"".join(sorted(notes.removed)))


def folded(name: str) -> str:
    """Return the form in which two names are one file on macOS."""
    return unicodedata.normalize("NFC", name).casefold()


def is_note_name(name: str) -> bool:
    """Tell whether a file name may travel."""
    is_plain = name.isprintable() and re.fullmatch(r"[^./\\][^/\\]*\.[mM][dD]", name) is not None
    return is_plain and len(name.encode()) <= NAME_BYTES_MAX and (name == INDEX or folded(name) != folded(INDEX))


def is_note_path(path: str) -> bool:
    """Tell whether a path in a memory folder may travel. No folder is named like a note, so the two never collide."""
    *parents, name = path.split("/")
    if len(parents) > DEPTH_MAX or any(folded(one).endswith(".md") for one in parents):
        return False
    return all(one and one[0] != "." for one in (*parents, name)) and is_note_name(path.replace("/", _SLASH))


def path_of(name: str) -> str:
    """Return the path in a memory folder for the name of an entry."""
    path = name.replace(_SLASH, "/")
    return path if path == name or is_note_path(path) else name


def conflict_with(path: str, entry: Entry) -> str | None:
    """Return the note of which a file is a conflict copy; None for any other file."""
    if _INDEX_COPY.fullmatch(path):
        return INDEX
    return None if path == path_of(entry.name) else path_of(entry.name)


def plain(text: str) -> str:
    """Return a text without byte order marks and with the line ends of Unix."""
    return text.replace("\ufeff", "").replace("\r\n", "\n").replace("\r", "\n")


def lines_of(text: str | None) -> list[str]:
    """Split a plain text at its line ends."""
    return text.removesuffix("\n").split("\n") if text else []


def fits(entries: Collection[Entry]) -> bool:
    """Tell whether entries are within the limits of a repository."""
    return len(entries) <= ENTRIES_MAX and _size(entries) <= TEXT_BYTES_MAX


def _size(entries: Iterable[Entry]) -> int:
    return sum(len(one.text.encode()) + 1 for one in entries)


def join(ours: Notes, theirs: Notes) -> Notes:
    """Unite two sets of notes, or apply a change."""
    removed = {**ours.removed, **{id_: max(at, ours.removed.get(id_, 0)) for id_, at in theirs.removed.items()}}
    entries = {id_: one for id_, one in {**ours.entries, **theirs.entries}.items() if id_ not in removed}
    if len(removed) > REMOVALS_MAX:
        removed = dict(sorted(removed.items(), key=lambda pair: pair[::-1])[-REMOVALS_MAX:])
    return Notes(entries, removed)


def combine(ours: Notes, theirs: Notes, history: Callable[[], Iterable[Entry]], now_ms: int) -> Notes:
    """Unite two sets of notes, and merge the files that both have edited.

    The new entries depend on neither the machine nor the time, so two machines that merge at once agree.

    Args:
        ours: This machine's notes.
        theirs: Other notes, with all entries of each file that they have.
        history: Reads removed entries, among which the common base of a note is searched.
        now_ms: The time for removals.
    """
    united = join(ours, theirs)
    here, there = _by_file(ours.entries), _by_file(theirs.entries)
    past = cache(lambda: _by_file({**by_id(history()), **ours.entries, **theirs.entries}))
    added: dict[bytes, Entry] = {}
    gone: set[bytes] = set()
    for side in (here, there):
        side.setdefault(folded(INDEX), {})  # New lines need their headings also if the other side deleted the file.
    for key in here.keys() & there.keys():
        living = {id_: one for id_, one in (here[key] | there[key]).items() if id_ in united.entries}
        is_of_one_side = living.keys() in (here[key].keys(), there[key].keys())
        if key == folded(INDEX):
            sides = Notes(here[key], ours.removed), Notes(there[key], theirs.removed)
            deleted = (index.deleted_origins(one.entries.values(), one.removed) for one in sides)
            if is_of_one_side and all(one.isdisjoint(map(index.origin_of, living.values())) for one in deleted):
                continue
            after = _merge_index(*sides)
        # Beside a conflict copy, an earlier version may be the base of only that copy.
        elif len(_texts(here[key])) == len(_texts(there[key])) == 1 and len(_texts(living)) > 1:
            common = [one for id_, one in past()[key].items() if ours.has_seen(id_) and theirs.has_seen(id_)]
            after = _merge_note(living, common)
        else:
            continue
        added |= after
        gone |= living.keys() - after.keys()
    return join(united, Notes(added, dict.fromkeys(gone, now_ms)))


def _by_file(entries: Mapping[bytes, Entry]) -> dict[str, dict[bytes, Entry]]:
    found: dict[str, dict[bytes, Entry]] = {}
    for id_, one in entries.items():
        found.setdefault(folded(one.name), {})[id_] = one
    return found


def _texts(entries: Mapping[bytes, Entry]) -> list[str]:
    """List the different texts of a note's versions, the latest last."""
    return list(dict.fromkeys(one.text for one in sorted(entries.values(), key=_age)))


def _age(entry: Entry) -> tuple[int, bytes]:
    return entry.at_ms, id_of(entry)


def _merge_note(versions: dict[bytes, Entry], common: list[Entry]) -> dict[bytes, Entry]:
    """Replace a note's two versions by their merge; without a base, or in a conflict, both stay."""
    merges = 1 + max(one.place for one in versions.values())
    if not common or merges > MERGES_MAX:
        return versions
    lines = merge_texts(lines_of(max(common, key=_age).text), *map(lines_of, sorted(_texts(versions))))
    if lines is None or len((text := "".join(f"{line}\n" for line in lines)).encode()) > NOTE_BYTES_MAX:
        return versions
    latest = replace(max(versions.values(), key=_age), place=merges)
    return by_id([replace(latest, text=text, at_ms=min(LAST_MS, latest.at_ms + 1), salt=hash_of(*sorted(versions)))])


def _merge_index(ours: Notes, theirs: Notes) -> dict[bytes, Entry]:
    entries = {**ours.entries, **theirs.entries}
    new = replace(max(entries.values(), key=_age), salt=hash_of(*sorted(entries))[:8], place=0, repeat=0)
    lines, left_over = index.merge([(one.entries.values(), one.removed) for one in (ours, theirs)], new)
    while left_over:  # Earlier merges can have made it larger than one note may be.
        text = truncate(left_over, NOTE_BYTES_MAX)
        lines += (replace(new, name=f"MEMORY.conflict-{hash_of(text.encode()).hex()[:6]}.md", text=text),)
        left_over = left_over[len(text) :]
    return by_id(lines)


def without_declined(ours: Notes, theirs: Notes, declined: Collection[bytes]) -> Notes:
    """Return other notes as they would be without the changes that a person has declined."""
    unwanted = {id_ for id_ in theirs.entries if b"+" + id_ in declined and id_ not in ours.entries}
    if unwanted:
        # A declined heading is proposed again with a new line below it, which would else stand under another.
        lines = index.ordered(one for one in theirs.entries.values() if one.name == INDEX)
        placed = list(zip(map(by_id, lines), contexts_of([same[0].text for same in lines]), strict=True))
        new = [context for ids, context in placed if not any(id_ in unwanted or ours.has_seen(id_) for id_ in ids)]
        needed = {context[: depth + 1] for context in new for depth in range(len(context))}
        unwanted -= {id_ for ids, context in placed if context in needed for id_ in ids}
    spared = {id_: one for id_, one in ours.entries.items() if id_ in theirs.removed and b"-" + id_ in declined}
    return Notes(
        {id_: one for id_, one in theirs.entries.items() if id_ not in unwanted} | spared,
        {id_: at_ms for id_, at_ms in theirs.removed.items() if id_ not in spared},
    )


def parts_of(ours: Notes, theirs: Notes) -> list[bytes]:
    """List the changes in other notes, in the form in which :func:`without_declined` takes them."""
    added = (b"+" + id_ for id_ in theirs.entries if not ours.has_seen(id_))
    return [*added, *(b"-" + id_ for id_ in ours.entries if id_ in theirs.removed)]


def changed_files(before: Notes, after: Notes) -> dict[str, tuple[str | None, str | None]]:
    """Return the old and the new text of each file that differs."""
    old, new = layout_of(before), layout_of(after)
    texts = {name: (text_of(old, name), text_of(new, name)) for name in sorted({*old, *new})}
    return {name: pair for name, pair in texts.items() if pair[0] != pair[1]}


def layout_of(notes: Notes) -> Layout:
    """Arrange notes in files. Of the versions of one name the latest keeps it, and the others get conflict copies."""
    versions: defaultdict[str, dict[str, list[Entry]]] = defaultdict(dict)
    lines = []
    for _, entry in sorted(notes.entries.items(), key=lambda pair: (-pair[1].at_ms, pair[0])):
        if entry.name == INDEX:
            lines.append(entry)
        else:
            versions[folded(entry.name)].setdefault(entry.text, []).append(entry)
    layout: Layout = {INDEX: tuple(lines)} if lines else {}
    for key, texts in versions.items():
        latest, *earlier = texts.values()
        layout[latest[0].name] = tuple(latest)
        for same in earlier:
            stem = truncate(same[0].name[:-3], NAME_BYTES_MAX - 20)
            tags = (hash_of(key.encode(), same[0].text.encode(), b"%d" % number).hex()[:6] for number in count())
            names = (f"{stem}.conflict-{tag}.md" for tag in tags)
            layout[next(one for one in names if folded(one) not in versions and one not in layout)] = tuple(same)
    return {path_of(name): entries for name, entries in layout.items()}


def text_of(layout: Layout, name: str) -> str | None:
    """Return the content of a file; None if there is no such file."""
    if not (entries := layout.get(name)):
        return None
    return "".join(f"{same[0].text}\n" for same in index.ordered(entries)) if name == INDEX else entries[0].text


def record_edits(
    notes: Notes, shown: Layout, files: Mapping[str, tuple[str | None, int]], author: Author
) -> tuple[Notes, Layout, list[str]]:
    """Turn the differences between a folder and what it last showed into entries and removals.

    Args:
        notes: The repository's notes, which may be ahead of the folder.
        shown: What the folder showed.
        files: Text and time in ms by name; the text of a deleted file is None. Other files count as unchanged.
        author: This machine.

    Returns:
        The new notes, what the folder shows now, and the files for which there is no room.
    """
    wanted, shown, left_out = layout_of(notes), dict(shown), []
    entries, removed = dict(notes.entries), dict(notes.removed)
    size = _size(entries.values())
    # Deletions make room, and files that travel already have the first right to it.
    for name in sorted(files, key=lambda name: (files[name][0] is not None, name not in shown, name)):
        (text, at_ms), before = files[name], shown.get(name, ())
        if text == text_of(wanted, name):  # Also a file that was written just before a crash.
            shown[name] = wanted.get(name, ())
            continue
        if text == text_of(shown, name):
            continue
        after = _edited(name, before, text, at_ms, author)
        added, gone = by_id(set(after) - set(before)), dict.fromkeys(by_id(set(before) - set(after)), author.now_ms)
        if set(before) != set(wanted.get(name, ())):  # Another clone or machine has changed it too.
            merged = combine(Notes(entries, removed), Notes(by_id(after), gone), partial(tuple, before), author.now_ms)
            added, gone = dict(merged.entries), dict(merged.removed)
        added = {id_: one for id_, one in added.items() if id_ not in entries}
        lost = {id_: entries[id_] for id_ in gone if id_ in entries}
        growth = _size(added.values()) - _size(lost.values())
        if len(entries) + len(added) - len(lost) > ENTRIES_MAX or size + growth > TEXT_BYTES_MAX or not fits(after):
            left_out.append(name)
            continue
        for id_ in lost:
            del entries[id_]
        entries |= added
        removed |= gone
        size, shown[name] = size + growth, after
    return join(Notes(entries, removed), Notes()), {name: one for name, one in shown.items() if one}, left_out


def _edited(path: str, before: tuple[Entry, ...], text: str | None, at_ms: int, author: Author) -> tuple[Entry, ...]:
    """Return the entries of a file after an edit."""
    if text is None:
        return ()
    # An edit is later than what it replaces, whatever the clocks say.
    edited_ms = min(LAST_MS, max([0, min(at_ms, author.now_ms), *(one.at_ms + 1 for one in before)]))
    new = Entry(path.replace("/", _SLASH), text, edited_ms, author.machine, author.salt)
    return index.edit(before, lines_of(text), new) if path == INDEX else (new,)


def pack(repository: NotedRepository, notes: Notes) -> bytes:
    """Encode notes for the disk and for other machines."""
    removals = b"".join(id_ + at_ms.to_bytes(6) for id_, at_ms in notes.removed.items())
    return encode(Notebook(repository, tuple(notes.entries.values()), removals))


def unpack_untrusted(data: bytes) -> tuple[NotedRepository, Notes]:
    """Decode notes; raises ``Malformed`` for any that could not have been read from a memory folder."""
    book = decode_untrusted(Notebook, data, bytes_max=ENCODED_BYTES_MAX)
    if not MARK.fullmatch(book.repository.key) or len(book.removals) % REMOVAL_BYTES or not fits(book.entries):
        raise Malformed("a notebook is invalid")
    for one in book.entries:
        is_text = one.text == plain(one.text) and "\0" not in one.text
        if not is_note_name(one.name) or not is_text or (one.name == INDEX and "\n" in one.text):
            raise Malformed("a note has an invalid name or text")
    removals = (book.removals[at : at + REMOVAL_BYTES] for at in range(0, len(book.removals), REMOVAL_BYTES))
    removed = {one[:ID_BYTES]: int.from_bytes(one[ID_BYTES:]) for one in removals}
    return book.repository, join(Notes(by_id(book.entries)), Notes({}, removed))
