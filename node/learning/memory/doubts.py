"""Differences in a memory folder that may not be edits, and so need a confirmation. No I/O.

A folder's marker has a hash of what it showed, so a backup brings back an old marker with the old notes. While a
question is open the marker names the doubt, which thus outlasts a restart and further edits.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable
from dataclasses import dataclass

from node.base.messages.memory import Entry
from node.learning.memory.folders import Reading
from node.learning.memory.index import hash_of
from node.learning.memory.merge import INDEX, Layout, lines_of, path_of, text_of


@dataclass(frozen=True, slots=True)
class Doubt:
    """A reason to ask: the content of the marker meanwhile, and the folder's description for people."""

    marker: bytes
    label: str


OLDER = Doubt(b"older state\n", "a folder that fell back to an older state")
OTHER_REPOSITORY = Doubt(b"other repository\n", "a folder that belonged to another repository")


def marker_of(shown: Layout) -> bytes:
    """Return the content of the marker of a folder without an open question."""
    texts = "".join(f"{name}\0{text_of(shown, name)}\0" for name in sorted(shown))
    return f"{hash_of(texts.encode()).hex()}\n".encode()


def doubted_files(
    marker: bytes,
    reading: Reading,
    shown: Layout,
    wanted: Layout,
    history: Callable[[], Iterable[Entry]],
    indexes: Container[bytes],
) -> tuple[Doubt, list[str]]:
    """List the files of a folder whose changes need a confirmation, with the reason."""
    changed = {
        name: text
        for name, (text, _) in reading.texts.items()
        if text not in (text_of(shown, name), text_of(wanted, name))
    }
    if marker == OTHER_REPOSITORY.marker or not changed:
        return OTHER_REPOSITORY, list(changed)
    earlier = {(path_of(one.name), one.text) for one in history() if one.name != INDEX}
    returned = {name for name, text in changed.items() if (name, text) in earlier}
    if _is_earlier_index(lines_of(changed.get(INDEX)), lines_of(text_of(shown, INDEX)), indexes):
        returned.add(INDEX)
    # A file that was moved over another, such as a conflict copy, has an old time too.
    moved = {text_of(shown, name) for name, text in changed.items() if text is None}
    # Files can be copied back without the marker. Then they have an earlier text, or bring their old time along.
    has_old_time = any(
        reading.texts[name][1] < max(one.at_ms for one in shown[name])
        for name in reading.backdated & changed.keys() & shown.keys()
        if changed[name] not in moved
    )
    if marker != marker_of(shown) or returned & wanted.keys() or has_old_time:
        return OLDER, [name for name in changed if name in shown or name in returned]
    return OLDER, []


def _is_earlier_index(lines: list[str], shown: list[str], indexes: Container[bytes]) -> bool:
    """Tell whether an index has an earlier text again, perhaps with new lines at its end."""
    present = {line for line in shown if line.strip()}
    if len(present.difference(lines)) < 2:  # To change or delete the newest line is an everyday edit.
        return False
    for end in range(len(lines), 0, -1):
        if hash_of("\n".join(lines[:end]).rstrip().encode()) in indexes:
            return True
        if lines[end - 1] in present:
            break
    return False
