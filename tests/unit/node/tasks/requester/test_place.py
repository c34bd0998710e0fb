"""The advice for a command whose build folder works only at home."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from node.tasks.requester.place import way_to_make_folder
from tests.support.fakes.trees import write
from tests.unit.node.tasks.state.test_state_machine import QUEUED

RUN = ("hivemesh", "run", "mini")
CMAKE = ("CMakeLists.txt", "build/CMakeCache.txt")
MESON = ("meson.build", "build/meson-private/build.dat")
BUILD = "cmake -B build && cmake --build build"


@pytest.mark.parametrize(
    ("files", "start", "run", "advice"),
    [
        (CMAKE, "build", RUN, f"to make it: (cd .. && hivemesh run mini -- sh -c '{BUILD}')"),
        (CMAKE, "build", (), f"start in ../, and begin the command with `{BUILD}`"),
        ((*MESON, "CMakeLists.txt"), "", RUN, "to make it: hivemesh run mini -- meson setup build"),
    ],
)
def test_the_advice_makes_the_folder_with_the_tool_that_made_it_at_home(
    tmp_path: Path, files: tuple[str, ...], start: str, run: tuple[str, ...], advice: str
):
    write(tmp_path, dict.fromkeys(files, ""))
    task = replace(QUEUED, origin=bytes(tmp_path), spec=replace(QUEUED.spec, folder=start.encode()))
    assert way_to_make_folder(task, run, "build") == advice
