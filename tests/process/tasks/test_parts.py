"""``run --split --parts`` and ``--fail-fast``."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.process.base.test_odd_systems import after
from tests.process.nodes import Node, open_network, repository, until

SPLIT = ("--split", "--parts")


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("parts")) as network:
        yield network.mesh("laptop", "mini", "tower")


def tasks_of(node: Node, top: Path) -> list[dict[str, Any]]:
    return [task for task in node.ask("task", "list", "--all") if task["project"] == top.name]


def outputs(text: str) -> list[str]:
    return sorted(line.partition(" | ")[2] for line in text.splitlines())


def waiting_for(path: Path) -> str:
    return f"until test -e {path}; do sleep 0.1; done"


def test_each_part_runs_once_on_one_snapshot_in_a_kept_workspace(fleet: list[Node]) -> None:
    laptop, mini, _ = fleet
    top = repository(laptop, "once")
    (top / ".gitignore").write_text("built\n")
    folders = len(os.listdir(laptop.home / "tasks"))
    script = f"echo new > {top}/a.txt; echo >> built; echo $HIVEMESH_SHARD $(cat a.txt); test $HIVEMESH_SHARD != 4/5"
    ran = laptop.run("run", "mini,tower", *SPLIT, "5", "--fresh", "--", "sh", "-c", script, cwd=top, code=1)
    assert outputs(ran.out) == [f"{index}/5 one" for index in range(1, 6)]
    tasks = tasks_of(laptop, top)
    assert sorted(task["workspace"] for task in tasks) == ["fresh"] * 2 + ["warm"] * 3
    assert len(os.listdir(laptop.home / "tasks")) == folders + 5
    (failed,) = [task for task in tasks if task["state"] == "failed"]
    assert f"part 4/5 on {failed['name']}: exit code 1; hivemesh " in ran.err
    red_part, warning, verdict = ran.err.splitlines()[-3:]
    assert red_part.endswith(f"logs {failed['task'][:12]}")
    assert "later parts started from: built;" in warning
    assert verdict == "hivemesh: 1 of 5 parts failed"
    (row,) = laptop.run("task", "list").out.splitlines()[1:]
    assert row.startswith(failed["task"][:12])
    assert "(4 of 5 parts done, 1 failed) sh -c" in row
    assert len(mini.run("task", "list").out.splitlines()) == 2


def test_options_that_do_not_fit_are_refused(fleet: list[Node]) -> None:
    for words, cause in (
        ([*SPLIT, "257"], "from 1 to 256"),
        ([*SPLIT, "0"], "from 1 to 256"),
        (["--parts", "2"], "needs --split"),
        ([*SPLIT, "2", "-d"], "--detach does not go with --parts"),
        ([*SPLIT, "2", "--watch"], "--watch does not go with --parts"),
        (["--fail-fast"], "needs several machines or --parts"),
    ):
        assert cause in fleet[0].fault("run", "mini", *words, "--", "true", code=125)["message"]


@pytest.mark.parametrize("options", [(*SPLIT, "4"), ("--split",)])
def test_fail_fast_cancels_the_rest_and_exits_as_the_red_part(fleet: list[Node], options: tuple[str, ...]) -> None:
    script = "test $HIVEMESH_SHARD_INDEX = 2 && exit 3; sleep 100"
    end = fleet[0].lines("run", "mini,tower", *options, "--fail-fast", "--", "sh", "-c", script, code=3)[-1]
    assert [part["task"]["state"] for part in end["parts"] if part["task"]] == ["cancelled", "failed"]


def test_ctrl_c_cancels_all_parts(fleet: list[Node]) -> None:
    laptop, top = fleet[0], repository(fleet[0], "interrupted")
    command = laptop.begin("run", "mini,tower", *SPLIT, "4", "--", "sh", "-c", "echo; sleep 100", cwd=top)
    until("both have printed", lambda: [task["output_bytes"] for task in tasks_of(laptop, top)] == [1, 1], 60)
    command.send_signal(signal.SIGINT)
    assert "the run was cancelled" in laptop.finish(command, code=130).err
    assert [task["state"] for task in tasks_of(laptop, top)] == ["cancelled"] * 2


def test_the_id_of_an_ended_part_stands_for_its_run(fleet: list[Node]) -> None:
    laptop, top = fleet[0], repository(fleet[0], "named")
    script = "test $HIVEMESH_SHARD = 1/3 || { echo; sleep 100; }"
    command = laptop.begin("run", "mini", *SPLIT, "3", "--", "sh", "-c", script, cwd=top)
    until("the second part prints", lambda: [task["output_bytes"] for task in tasks_of(laptop, top)] == [1, 0], 60)
    first = tasks_of(laptop, top)[-1]["task"]
    laptop.run("wait", first, "--timeout", "1s", code=124)
    assert laptop.ask("task", "cancel", first)["run_cancelled"]
    laptop.run("wait", first, code=130)
    laptop.finish(command, code=130)
    assert [task["state"] for task in tasks_of(laptop, top)] == ["cancelled", "done"]


def test_a_run_ends_when_the_setup_fails_everywhere(fleet: list[Node]) -> None:
    laptop, top = fleet[0], repository(fleet[0], "broken")
    (top / ".hivemesh").mkdir()
    (top / ".hivemesh" / "setup").write_text("#!/bin/sh\nexit 1\n")
    (top / ".hivemesh" / "setup").chmod(0o755)
    ran = laptop.run("run", "mini,tower", *SPLIT, "9", "--yes", "--", "true", cwd=top, code=125)
    assert ran.err.count("takes no more parts: the setup of the tree failed") == len(tasks_of(laptop, top)) == 2
    assert ran.err.endswith("missing: parts 1-9 of 9\n")


def test_a_part_that_waits_under_a_hold_moves_to_a_free_machine(fleet: list[Node]) -> None:
    laptop, _, tower = fleet
    tower.ask("fleet", "hold", "--here")
    ran = laptop.run("run", "mini,tower", *SPLIT, "2", "--", "printenv", "HIVEMESH_SHARD")
    tower.ask("fleet", "release", "--here")
    assert ran.out == "mini  1/2 | 1/2\nmini  2/2 | 2/2\n"
    assert tower.ask("task", "list")[0]["state"] == "cancelled"


def test_a_late_machine_helps_and_its_death_between_two_parts_loses_none(fleet: list[Node]) -> None:
    laptop, _, tower = fleet
    top = repository(laptop, "late")
    listen = tower.facts["listen"][0]
    tower.end()
    script = f"cat a.txt; test $HIVEMESH_SHARD != 1/4 || {waiting_for(top.parent / 'go')}"
    command = laptop.begin("run", "any", "--all", *SPLIT, "4", "--", "sh", "-c", script, cwd=top)
    until("the first part runs", lambda: [task["state"] for task in tasks_of(laptop, top)] == ["running"], 60)
    (top / "a.txt").write_text("edited\n")
    tower.up("--runs", "mine", listen=listen, crash=("node.tasks.worker.server:read_offer_untrusted", "after", 2))
    until("tower has died", lambda: tower.process and tower.process.poll() is not None, 60)
    tower.end(None)
    (top.parent / "go").touch()
    ran = laptop.finish(command, timeout_s=120)
    tower.up("--runs", "mine", listen=listen)
    parts = ["mini 1/4", "tower 2/4", "mini 3/4", "mini 4/4"]
    assert sorted(" ".join(line.split()) for line in ran.out.splitlines()) == sorted(f"{part} | one" for part in parts)
    until("tower is back", lambda: laptop.sees(tower), 60)
    assert len(tasks_of(tower, top)) == 1


def test_a_machine_killed_during_a_part_makes_the_run_red_and_the_part_is_not_repeated(fleet: list[Node]) -> None:
    laptop, mini, tower = fleet
    laptop.end()
    patience = after("from node.tasks.several import dispatcher; dispatcher.SILENT_S_MAX = 5")
    laptop.up("--runs", "mine", listen=laptop.facts["listen"][0], through=patience)
    until("all are linked again", lambda: laptop.sees(mini, tower))
    top = repository(laptop, "killed")
    script = "echo $HIVEMESH_SHARD; test $HIVEMESH_SHARD != 2/3 || sleep 40"
    command = laptop.begin("run", "mini,tower", *SPLIT, "3", "--", "sh", "-c", script, cwd=top)
    until("all have printed", lambda: [task["output_bytes"] for task in tasks_of(laptop, top)] == [4] * 3, 60)
    tower.kill()
    ran = laptop.finish(command, code=125, timeout_s=120)
    assert outputs(ran.out) == ["1/3", "2/3", "3/3"]
    assert "part 2/3 on tower: unreachable, may still run" in ran.err
    assert ran.err.endswith("missing: part 2 of 3\n")
