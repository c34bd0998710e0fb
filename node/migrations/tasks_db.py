"""Moves what releases up to 0.10.0 kept in the table ``agreed_setup`` and the column ``answers`` of ``tasks.db``.

It is a step of that database's schema, so it is part of the transaction that raises the format's number.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from functools import reduce
from typing import Annotated, Any

from mesh.base.codec import Count, Malformed, Size, added_later, decode_or_none, decode_untrusted
from mesh.base.db import Connection
from mesh.base.errors import Damaged
from mesh.base.names import NodeId, base32
from node.base.messages.access import Ports
from node.base.messages.ignored import IgnoredFiles
from node.base.messages.output import LeftOutput
from node.base.messages.tasks import AnswerRecords
from node.tasks.requester.files.clone_answer import CloneAnswer, Machines, decode_answer, encode_answer
from node.tasks.requester.files.merge_answers import merge_refusals
from node.tasks.state import clone_tables
from node.tasks.state.store import DETAILS_BYTES_MAX, encode_optional, encode_rows
from node.tasks.state.task import AnyMachine, NotSentRows

_CLONE_BYTES = 32
_DELETION = b"drop sent:"


def move_records(connection: Connection) -> None:
    """Give each kind of record its own table or column."""
    try:
        _split_agreed_setups(connection)
    except (ValueError, TypeError, LookupError, Malformed) as error:  # To go on would overlook a no.
        path = connection.filename
        hint = "see what to do: hivemesh doctor"
        raise Damaged(f"{path} is damaged: its answers about files cannot be read", path=path, hint=hint) from error
    _split_answers(connection)


def _split_agreed_setups(connection: Connection) -> None:
    """Leave only the ids of setup scripts in their table."""
    clones: dict[bytes, dict[str, list[bytes]]] = defaultdict(lambda: defaultdict(list))
    rows: list[Any] = connection.execute("SELECT id FROM agreed_setup").fetchall()
    for (row,) in rows:
        if row.startswith(_DELETION):
            rest = row.removeprefix(_DELETION)
            deletion = clone_tables.Deletion(NodeId(rest[:16]), rest[16:32], rest[32:].decode())
            clone_tables.add_deletions(connection, [deletion])
        elif row.startswith(b"clone "):
            _, kind, rest = row.split(b" ", 2)
            if kind == b"note":
                clone_tables.add_shown_note(connection, rest)
            elif kind == b"named":
                clone_tables.add_named_paths(connection, rest[:_CLONE_BYTES], [rest[_CLONE_BYTES + 1 :]])
            else:
                clones[rest[:_CLONE_BYTES]][kind.decode()].append(rest[_CLONE_BYTES:])
        else:
            continue
        connection.execute("DELETE FROM agreed_setup WHERE id = ?", (row,))
    for clone, parts in clones.items():
        # Going back from 0.10.0 to an earlier release has left the rows of both.
        answers = [*map(_from_earlier_answer, parts["answer"]), from_earlier_rows(parts)]
        clone_tables.put_answer(connection, clone, encode_answer(reduce(merge_refusals, answers)))


def _from_earlier_answer(text: bytes) -> CloneAnswer:
    """Convert an answer of 0.10.0, which stored a no to agents only for the folder."""
    answer = decode_answer(text)
    if answer.agents_folder.is_closed and not answer.folder.is_closed:
        answer.agents_paths = False
    return answer


@dataclass(frozen=True, slots=True)
class _EarlierAnswers:
    records: AnswerRecords = ()
    is_warm: bool = added_later(False)
    left: LeftOutput | None = added_later(None)
    ignored: IgnoredFiles | None = added_later(None)
    keeps_result: bool = added_later(False)
    is_detached: bool = added_later(False)
    has_typed_timeout: bool = added_later(False)
    any_machine: AnyMachine | None = added_later(None)
    unused: bool = added_later(False)
    tells_end: bool = added_later(False)
    not_sent: NotSentRows = added_later(())


def _split_answers(connection: Connection) -> None:
    """Leave only the answers to a task's requests in their column."""
    where = "WHERE side = ? AND requester = ? AND task = ? AND attempt = ?"
    for key in connection.execute("SELECT side, requester, task, attempt FROM task WHERE answers <> x''").fetchall():
        encoded = connection.execute(f"SELECT answers FROM task {where}", key).get
        earlier = decode_or_none(_EarlierAnswers, encoded, bytes_max=DETAILS_BYTES_MAX)
        if earlier is None:  # One damaged task must not keep the node from starting.
            continue
        connection.execute(
            "UPDATE task SET answers = ?, not_sent = ?, left_output = ?, ignored = ?, any_machine = ?, is_warm = ?,"
            f" keeps_result = ?, is_detached = ?, has_typed_timeout = ?, tells_end = ? {where}",
            (
                *encode_rows(earlier.records, earlier.not_sent),
                *map(encode_optional, (earlier.left, earlier.ignored, earlier.any_machine)),
                earlier.is_warm,
                earlier.keeps_result,
                earlier.is_detached,
                earlier.has_typed_timeout,
                earlier.tells_end,
                *key,
            ),
        )


@dataclass(frozen=True, slots=True)
class _EarlierOptions:
    keep_dirty: bool = False
    as_me: bool = False
    paths: Annotated[tuple[Annotated[bytes, Size(0, 16 << 10)], ...], Count(32)] = ()
    ports: Ports = ()
    auto: bool = added_later(False)


def from_earlier_rows(rows: Mapping[str, list[bytes]]) -> CloneAnswer:
    """Convert the rows of releases up to 0.9.0, by their kind and without their start. No yes gets wider."""

    def texts(kind: str) -> list[str]:
        return [os.fsdecode(row[1:]) for row in rows[kind]]

    answer = CloneAnswer(paths=texts("send"), declined=texts("declined"), kept=texts("kept"))
    answer.asked = [row[1:].hex() for row in rows["asked"]]
    answer.builds = {text[1:]: text[0] for text in texts("builds")}
    answer.folder = Machines([base32(row[1:]) for row in rows["folder"] if len(row) > 3], b":no" in rows["folder"])
    options = _EarlierOptions()
    if rows["yes"] and rows["options"]:
        options = decode_untrusted(_EarlierOptions, rows["options"][0], bytes_max=32 << 10)
    if rows["yes"] or rows["no"]:
        answer.install = bool(rows["yes"])
        answer.keep_dirty = options.keep_dirty
        answer.ports = list(options.ports)
        answer.paths = list(dict.fromkeys([*map(os.fsdecode, options.paths), *answer.paths]))
    # Without the bare row, the first answer was also the one about these two options.
    is_decided = answer.install is not None and b"" not in rows["later"]
    for name in ("as_me", "auto"):
        if getattr(options, name) or f"{name}=1" in texts("later"):
            setattr(answer, name, True)
        elif is_decided or f"{name}=0" in texts("later"):
            setattr(answer, name, False)
    return answer
