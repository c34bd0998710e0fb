"""A large file costs only its change."""

from __future__ import annotations

import random

import pytest

from node.base.messages.output import FileChunk
from node.base.pieces import LARGE_FILE_BYTES
from node.tasks.requester import receive_files
from tests.features.tasks.test_whole_folder import Person, machines, person

__all__ = ["machines", "person"]


def rows(seed: int) -> bytes:
    """Return a text that is a little more than large, and shrinks to half."""
    return random.Random(seed).randbytes(LARGE_FILE_BYTES // 2).hex("\n", 20).encode()


def test_of_a_large_artifact_only_new_pieces_come(person: Person, monkeypatch: pytest.MonkeyPatch):
    came, receive = [], receive_files._next
    content = rows(3)

    async def counted(*arguments):
        if isinstance(message := await receive(*arguments), FileChunk):
            came.append(len(message.data))
        return message

    monkeypatch.setattr(receive_files, "_next", counted)
    top = person.project("artifact", {"rows.txt": content.decode()}, "out")
    (top / "out").write_bytes(content)
    person.sh(top, "(echo first; cat rows.txt) >out")
    person.laptop.run("apply", person.laptop.ask("task", "list")[0]["task"], "--artifact", "out", cwd=top)
    assert (top / "out").read_bytes() == b"first\n" + content
    assert sum(came) < len(content) // 8
