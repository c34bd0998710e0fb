"""The copy of the notes that a task or a terminal gets, and its changes to them."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from mesh.base.db import Database
from node.base.agents.codex.terminal import _Terminal
from node.base.agents.parts.terminal import Sandbox
from node.base.messages.memory import NotedRepository
from node.learning.memory import folders, merge, notebooks, store
from node.learning.memory.task_notes import TaskNotes
from node.tasks.state.agent_notes import GIVEN_NOTES
from node.undo.store import list_copies
from tests.support.fakes.secrets import SHAPES


def test_a_change_that_cannot_wait_is_saved_for_undo(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(notebooks, "WAITING_MAX", 0)
    folder, told = tmp_path / "task", []
    memory = folder / "home/.claude/projects/tree/memory"
    memory.mkdir(parents=True)
    (memory / folders.MARKER).touch()
    (memory / "cents.md").write_text("In whole cents.\n")
    (memory / f"key {SHAPES[0]}.md").write_text("Named after a secret.\n")
    (folder / GIVEN_NOTES).write_bytes(merge.pack(NotedRepository("o0123456789ab", "", "shop"), merge.Notes()))
    context: Any = SimpleNamespace(folder_of=lambda key: folder, undo_dir=tmp_path / "undo", tell_set_aside=told.append)
    task: Any = SimpleNamespace(key=SimpleNamespace(task=bytes(16), attempt=1), text_id="abcdefgh", terminal=None)
    with closing(Database(tmp_path / "memory.db", store.SCHEMA, durable=False)) as database:
        books = notebooks.Notebooks(database, [], lambda: merge.Author("mini", 1, b""))
        TaskNotes(context, books, context)._collect(task)
    [copy] = list_copies(str(context.undo_dir))
    assert [path.read_text() for path in Path(copy.folder).rglob("cents.md")] == ["In whole cents.\n"]
    assert f"hivemesh undo {copy.id}" in told[0]
    assert ("its note 'key " in told[0], SHAPES[0] in told[0]) == (True, False)


@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_a_terminal_in_a_sandbox_has_the_notes_and_its_changes_wait(tmp_path: Path, agent: str):
    folder, shop = tmp_path / "task", NotedRepository("o0123456789ab", "", "shop")
    author = merge.Author("mini", 1, bytes(16))
    context: Any = SimpleNamespace(folder_of=lambda key: folder, has_mounts=False)
    terminal = SimpleNamespace(sandboxed=True, agent=agent)
    task: Any = SimpleNamespace(
        key=SimpleNamespace(task=bytes(16), attempt=1),
        text_id="abcdefgh",
        terminal=terminal,
        spec=SimpleNamespace(agent=None, terminal=terminal),
    )
    with closing(Database(tmp_path / "memory.db", store.SCHEMA, durable=False)) as database:
        books = notebooks.Notebooks(database, [], lambda: author)
        written = {"MEMORY.md": ("- [Pelicans](cents.md)\n", 1)}
        books.take(shop, merge.record_edits(merge.Notes(), {}, written, author)[0])
        notes = TaskNotes(context, books, context)
        # Claude Code reads the folder itself.
        assert ("[Pelicans]" in notes._copy(task, shop)) == (agent == "codex")
        [index] = folder.rglob("MEMORY.md")
        assert index.read_text() == "- [Pelicans](cents.md)\n"
        (index.parent / "boxed.md").write_text("Ocelots.\n")
        notes._collect(task)
        assert len(books.waiting()) == 1
        assert list(merge.layout_of(books.read(store.notes, shop.key))) == ["MEMORY.md"]
        assert (folder / GIVEN_NOTES).exists(), "a terminal that starts again keeps its copy"


def test_codex_in_a_sandboxed_terminal_has_the_index_beside_its_instructions():
    login: Any = SimpleNamespace(env={}, file=b"{}", model="")
    installed: Any = SimpleNamespace(files=[SimpleNamespace(name=".codex/AGENTS.md", data=b"Spell out numbers.")])
    sandbox = Sandbox(login, installed, "/tree", "/tree", has_settings=False, has_options=False, memory="[Pelicans]")
    assert _Terminal().in_sandbox(sandbox).files[".codex/AGENTS.md"] == b"Spell out numbers.\n\n[Pelicans]"
