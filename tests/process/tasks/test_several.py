"""``run`` on several machines, and ``run --watch``."""

from __future__ import annotations

import os
import re
import signal
import socket
import threading
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.process.base.test_odd_systems import after
from tests.process.nodes import Node, open_network, repository, until
from tests.process.watch import watching


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("several")) as network:
        yield network.mesh("laptop", "mini", "tower")


def tasks_of(node: Node, top: Path) -> list[dict[str, Any]]:
    return [task for task in node.ask("task", "list", "--all") if task["project"] == top.name]


def test_lines_have_their_machine_and_the_worst_code_counts(fleet: list[Node]) -> None:
    top = repository(fleet[0], "lines")
    (top / "a.txt").write_text("two\n")
    script = 'cat a.txt; printf "$HIVEMESH_SHARD of $HIVEMESH_SHARD_COUNT$X"; exit $((HIVEMESH_SHARD_INDEX % 2 * 3))'
    ran = fleet[0].run("run", "mini, tower", "--split", "--", "X=!", "sh", "-c", script, cwd=top, code=3)
    assert sorted(ran.out.splitlines()) == [
        "mini 1/2  | 1/2 of 2!",
        "mini 1/2  | two",
        "tower 2/2 | 2/2 of 2!",
        "tower 2/2 | two",
    ]
    table = [line.split()[:4] for line in ran.err.splitlines()[-2:]]
    assert table == [["mini", "1/2", "failed", "3"], ["tower", "2/2", "done", "0"]]
    assert fleet[0].run("run", "mini,", "--split", "--", "printenv", "HIVEMESH_SHARD", cwd=top).out == "1/1\n"


def test_all_parts_get_one_snapshot_of_a_tree_that_keeps_changing(fleet: list[Node]) -> None:
    top, done = repository(fleet[0], "moving"), threading.Event()

    def edit() -> None:
        while not done.wait(0.005):
            (top.parent / "next").write_text(os.urandom(8).hex())
            (top.parent / "next").replace(top / "a.txt")

    (top / "a.txt").write_text("0" * 16)
    (editor := threading.Thread(target=edit)).start()
    try:
        *output, end = fleet[0].lines("run", "any", "--all", "--", "sh", "-c", "cat a.txt; echo > b.txt", cwd=top)
    finally:
        done.set()
        editor.join()
    assert sorted(line["name"] for line in output) == [part["name"] for part in end["parts"]] == ["mini", "tower"]
    assert len({line["data"] for line in output}) == 1
    assert [part["task"]["result"]["files_changed"] for part in end["parts"]] == [1, 1]


def test_nothing_starts_if_one_part_is_refused_here(fleet: list[Node]) -> None:
    laptop, top = fleet[0], repository(fleet[0], "refused")
    (top / ".env").write_text("A=1\n")
    laptop.run("run", "mini", "--yes", "--", "true", cwd=top)
    for words, cause in (
        (["mini,tower", "--", "true"], ".env"),
        (["mini,towr", "--", "true"], "no machine is called towr"),
        (["mini,mini", "--", "true"], "named twice"),
        (["mini,any", "--", "true"], "cannot stand in a list"),
        (["mini,tower", "--split", "--", "A=1 false"], "cannot contain ="),
        (["mini,tower", "--apply", "--", "true"], "--apply does not go"),
        (["mini", "--watch", "-d", "--", "true"], "--detach does not go"),
    ):
        assert cause in laptop.fault("run", *words, cwd=top, code=125)["message"]
    assert len(tasks_of(laptop, top)) == 1


def test_a_save_runs_again_but_a_new_secret_does_not_go(fleet: list[Node]) -> None:
    top = repository(fleet[0], "saves")
    with watching(fleet[0], top, "mini", "--", "cat", "a.txt") as watch:
        assert (watch.next("data"), watch.next("state")) == ("one\n", "done")
        (top.parent / "next").write_text("two\n")
        (top.parent / "next").replace(top / "a.txt")
        assert (watch.next("changed"), watch.next("data"), watch.next("state")) == (["a.txt"], "two\n", "done")
        (top / ".env").write_text("A=1\n")
        assert watch.next("error")["reason"] == "untracked"


def test_a_server_keeps_its_address_and_workspace_and_ends_with_the_command(fleet: list[Node]) -> None:
    laptop, mini, _ = fleet
    mini.ask("config", "set", "tasks.sandbox", "auto")
    top = repository(laptop, "server")
    (top / ".gitignore").write_text("starts\n")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    script = f"echo >> starts; exec /usr/bin/python3 -m http.server -b 127.0.0.1 {port}"
    with watching(laptop, top, "mini", "--port", str(port), "--", "sh", "-c", script) as watch:
        url = watch.next("url")

        def get(name: str) -> bytes:
            with urllib.request.urlopen(f"{url}/{name}", timeout=60) as reply:
                return bytes(reply.read())

        assert get("a.txt") == b"one\n"
        (top / "a.txt").write_text("two\n")
        watch.next("changed")
        assert (get("a.txt"), get("starts")) == (b"two\n", b"\n\n")
    until("the server has ended", lambda: [task["state"] for task in tasks_of(mini, top)] == ["cancelled"] * 2)


@pytest.mark.parametrize("watches", [False, True])
def test_ctrl_c_says_what_becomes_of_the_tasks(fleet: list[Node], watches: bool) -> None:
    laptop, top = fleet[0], repository(fleet[0], "watched" if watches else "followed")
    options = ["--watch"] if watches else []
    command = laptop.begin("run", "mini,tower", *options, "--", "sh", "-c", "echo; sleep 100", cwd=top)
    assert command.stdout is not None
    assert command.stdout.readline()
    command.send_signal(signal.SIGINT)
    ran = laptop.finish(command, code=130 if watches else 125)
    assert ("stopped watching" in ran.err) == watches
    for task in re.findall(r" task cancel (\w+)", ran.err):
        laptop.ask("task", "cancel", task)
    until("both have ended", lambda: [task["state"] for task in tasks_of(laptop, top)] == ["cancelled"] * 2)


def test_a_killed_machine_makes_the_run_red_also_after_a_restart_here(fleet: list[Node]) -> None:
    laptop, mini, tower = fleet
    top = repository(laptop, "killed")
    script = "echo begun; test $HIVEMESH_SHARD = 1/2 || sleep 40"
    command = laptop.begin("run", "mini,tower", "--split", "--", "sh", "-c", script, cwd=top)
    until("both have printed", lambda: [task["output_bytes"] for task in tasks_of(laptop, top)] == [6, 6], 60)
    until("one has ended", lambda: "done" in [task["state"] for task in tasks_of(laptop, top)])
    tower.kill()
    laptop.kill()
    laptop.up(through=after("from node.tasks.several import parts; parts.SILENT_S_MAX = 5"))
    ran = laptop.finish(command, code=125, timeout_s=120)
    assert sorted(ran.out.splitlines()) == ["mini 1/2  | begun", "tower 2/2 | begun"]
    assert ran.err.endswith("missing: tower 2/2\n")
    until("mini is linked again", lambda: laptop.sees(mini))
    assert laptop.run("run", "any", "--all", "--", "true", cwd=top, code=125).err.endswith("missing: tower\n")
    ran = laptop.run("run", "any", "--all", "--split", "--", "echo", cwd=top)
    assert (ran.out, "not on tower" in ran.err) == ("mini 1/1 | \n", True)
