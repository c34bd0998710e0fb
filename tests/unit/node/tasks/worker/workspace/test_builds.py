"""The parts of an outdated build that a workspace drops."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from node.base.messages.workspace import Cutoff, build_name
from node.tasks.worker.workspace.state import WorkspaceState, read_state
from node.undo.store import list_copies
from tests.support.fakes.trees import write
from tests.support.fakes.worker import Worker, files_in
from tests.unit.node.tasks.worker.workspace.test_lifecycle import (
    WARM,
    _without_waiting_for_the_next_second,
    seen_by,
    warm,
)

__all__ = ["_without_waiting_for_the_next_second"]
SENT = {".gitignore": "dist\nnode_modules\n*.tsbuildinfo\n", "package.json": "{}"}
PROGRAM = "\x7fELF"


@pytest.mark.parametrize(
    ("saved", "deleted", "staying"),
    [
        pytest.param(
            {"dist/a.js": "1"},
            {"a.tsbuildinfo": "", "node_modules/.tmp/a.tsbuildinfo": ""},
            {"dist/model.pt": "", "dist/state": "SQLite format 3\0", "web/a.tsbuildinfo": ""},
            id="scripts",
        ),
        pytest.param(
            {"dist/app": PROGRAM}, {}, {"dist/a.o": "", "dist/a.d": "", "dist/_deps/protoc": PROGRAM}, id="objects"
        ),
    ],
)
async def test_an_outdated_build_is_saved_and_goes_with_its_record_but_data_and_objects_stay(
    worker: Worker, saved: dict[str, str], deleted: dict[str, str], staying: dict[str, str]
):
    def build(folder: Path) -> None:
        write(folder / "tree", saved | deleted | staying)
        for path in saved | staying:
            (folder / "tree" / path).chmod(0o755)

    await worker.run(warm(worker, SENT, workspace=replace(WARM, serial=5)), build)
    for cutoff, left in ((5, saved | deleted | staying), (6, staying)):
        workspace = replace(WARM, serial=cutoff + 1, cutoffs=(Cutoff(build_name(WARM, "dist"), cutoff),))
        assert await seen_by(worker, warm(worker, SENT, workspace=workspace)) == SENT | left
    (copy,) = list_copies(str(worker.context.undo_dir))
    assert files_in(Path(copy.folder, "files")) == saved


def test_the_builds_that_an_earlier_release_left_are_older_than_any_run(tmp_path: Path):
    write(tmp_path, {"state": '{"name": "a", "boot": "b", "makers": {"dist": "00"}}'})
    assert read_state(tmp_path) == WorkspaceState("a", "b", built={"dist": 1})
