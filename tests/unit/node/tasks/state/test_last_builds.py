"""The rule that decides where a build was last made."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

import pytest

from mesh.base.codec import encode
from mesh.base.names import NodeId, TaskId
from node.base.messages.ignored import BUILDS_MAX, Build, IgnoredFiles
from node.base.messages.tasks import KIND_RUN, TaskSpec
from node.base.messages.workspace import WorkspaceSpec, build_name
from node.tasks.state.last_builds import LastBuilds, WorkTreeState
from node.tasks.state.task import REQUESTED, Key, Task

MINI, TOWER = NodeId(b"m" * 32), NodeId(b"t" * 32)
WORKSPACE = WorkspaceSpec(b"w" * 16)
EDIT, OTHER_EDIT, EDITED_TEST = (20, 1 << 64 | 1), (20, 2 << 64 | 2), (20, 4 << 64)
"""Changes that were made after the build at home."""
HOME = WorkTreeState("head", 0, (), "first move", {"dist": 10}, {"dist"})
EDITED = replace(HOME, changes=[EDIT])
NATIVE = replace(HOME, written_ns={"dist": 30}, sent=(), native={"dist"})


@dataclass
class Requester:
    record: LastBuilds = field(default_factory=LastBuilds)

    def run(self, home: WorkTreeState, worker: NodeId = MINI, made: tuple[str, ...] = ()) -> int:
        """Submit a run by a clock that stands still, let it end, and return its serial."""
        serial = self.record.next_serial(1_000)
        self.record.note_work_tree(home, serial)
        workspace = replace(WORKSPACE, serial=serial, sources=home.sources().to_bytes(16))
        spec = TaskSpec(KIND_RUN, (), "", None, None, 1, workspace=workspace)
        ignored = IgnoredFiles(builds=tuple(Build(path.encode(), b"", 0, serial) for path in made))
        self.record.note_report(
            Task(Key(REQUESTED, MINI, TaskId(bytes(16)), 1), worker, spec, "done", 0, ignored=ignored)
        )
        self.record = LastBuilds.from_json(self.record.to_json())
        return serial

    def keeps(self, serial: int) -> bool:
        return serial >= self.record.builds["dist"].cutoff


@pytest.mark.parametrize(
    ("later", "is_kept"),
    [
        pytest.param(replace(HOME, changes=[EDIT, OTHER_EDIT]), True, id="a further edit"),
        pytest.param(replace(HOME, changes=[OTHER_EDIT]), True, id="the same file edited again"),
        pytest.param(replace(HOME, head="next", head_sources=EDIT[1] ^ OTHER_EDIT[1]), True, id="edits committed"),
        pytest.param(replace(EDITED, last_move="back again"), True, id="a stash and its pop"),
        pytest.param(replace(EDITED, changes=[EDIT, EDITED_TEST], last_move=""), True, id="a move long ago"),
        pytest.param(replace(EDITED, changes=[EDIT, EDITED_TEST], last_move="switch"), False, id="a switch"),
        pytest.param(HOME, False, id="git restore"),
        pytest.param(replace(HOME, changes=[EDITED_TEST]), False, id="git restore beside a new test"),
        pytest.param(replace(EDITED, written_ns={"dist": 30}), False, id="a build at home"),
        pytest.param(replace(EDITED, written_ns={}), False, id="a clean at home"),
        pytest.param(replace(EDITED, written_ns={"dist": 30}, sent=()), False, id="one that is kept here"),
        pytest.param(replace(NATIVE, changes=[EDIT]), True, id="the same program for another system"),
        pytest.param(replace(NATIVE, changes=[OTHER_EDIT]), False, id="another program for another system"),
    ],
)
def test_a_workers_build_lasts_until_home_counts_as_having_built(later: WorkTreeState, is_kept: bool):
    requester = Requester()
    serial = requester.run(EDITED, made=("dist",))
    requester.run(later)
    assert requester.keeps(serial) == is_kept
    assert requester.record.last_worker() == (MINI if is_kept else b"")


def test_without_a_build_at_home_a_switch_drops_nothing():
    requester, home = Requester(), replace(EDITED, written_ns={"other/dist": 10})
    serial = requester.run(home, made=("dist",))
    requester.run(replace(home, changes=(), last_move="switch"))
    assert requester.keeps(serial)


def test_only_a_build_of_other_sources_replaces_that_of_another_worker():
    requester = Requester()
    first, second = requester.run(EDITED, MINI, ("dist",)), requester.run(EDITED, TOWER, ("dist",))
    assert (requester.keeps(first), requester.keeps(second)) == (True, True)
    third = requester.run(replace(HOME, changes=[OTHER_EDIT]), TOWER, ("dist",))
    assert (requester.keeps(first), requester.keeps(third), requester.record.last_worker()) == (False, True, TOWER)


def test_a_worker_hears_only_of_builds_that_a_run_has_made():
    requester = Requester()
    requester.run(replace(HOME, written_ns={"dist": 10, "secret-plan/dist": 10}), made=("dist",))
    cutoffs = requester.record.cutoffs(WORKSPACE)
    assert [cutoff.name for cutoff in cutoffs] == [build_name(WORKSPACE, "dist")]
    assert b"dist" not in encode(replace(WORKSPACE, cutoffs=cutoffs))


def test_the_record_keeps_the_newest_builds_within_its_limit():
    requester = Requester()
    requester.run(EDITED, made=tuple(f"{number}/dist" for number in range(BUILDS_MAX)))
    requester.run(EDITED, made=("dist",))
    assert (len(requester.record.builds), requester.record.builds["dist"].worker) == (BUILDS_MAX, MINI.hex())
