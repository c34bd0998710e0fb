"""The main jobs under the rules of Apple's kernel. No Mac takes part; see ``tests/process/as_on_macos.py``."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from node.tasks.launcher.executor_handle import read_executor_process
from tests.fakes.agents import needs
from tests.fakes.ports import free_port
from tests.process.as_on_macos import FILES_MAX, Mac, make_copy
from tests.process.jobs import PLANNER, REVIEWER, WRITER, Fleet, done, job_models, kill_tasks, letter, with_agents
from tests.process.nodes import repository, until
from tests.process.terminals import ask, enter, needs_tmux, new, open_terminal_network, row_of, tmux, wait_for
from tests.released.installation import Environment

MAKEFILE = f"""\
all:
\t@mkdir -p $(CURDIR)/build && echo built >$(CURDIR)/build/out
\t@{sys.executable} -c 'import multiprocessing; multiprocessing.Manager().shutdown()'
\t@printf '%s\\n' "$(CURDIR)" "$$HOME" "$$TMPDIR" "$$(stat -c %a "$$TMPDIR")" "$$(ulimit -n)"
"""
PLAN = """goal = "Greet"
decided = []
out_of_scope = []
requirement = [{ id = "R1", text = "it greets" }]
[[task]]
id = "greet"
title = "Greet"
owns = ["hello.txt"]
brief = "Write the greeting."
done_when = ["hello.txt greets"]
how = { size = "S", test = "check", covers = ["R1"] }
"""


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    """The copy's ``hivemesh``, on a Python that has the cache of ``tests/startup`` in spite of ``-E``."""
    (environment := Environment(tmp_path_factory.mktemp("python"))).create()
    python = str(environment.program.with_name("python"))
    return tuple(python if word == sys.executable else word for word in make_copy(tmp_path_factory.mktemp("copy")))


@pytest.fixture(scope="module")
def fleet(tmp_path_factory, program):
    """Two Macs; the home of ``mini`` begins in the folder of the released versions."""
    with job_models() as models, open_terminal_network(tmp_path_factory.mktemp("macs")) as network:
        laptop, mini = machines = [Mac(network, name, program) for name in ("laptop", "mini")]
        usual, mini.home = mini.home, mini.user / "Library/Application Support/hivemesh"
        mini.home.parent.mkdir(parents=True)
        for node in machines:
            node.settings = 'runs = "mine"\nterminals.allow = "mine"\n'
            node.environ = with_agents(node.environ, node.user / "bin", models, ["claude"], real=False) | {
                "SHELL": "/bin/bash"
            }
            node.up(wait=False)
        for node in machines:
            node.facts = node.first_line()
        mini.home = usual
        try:
            network.pair(laptop, mini)
            yield Fleet(network, machines, models, repository(laptop))
        finally:
            network.close()
            for node in machines:
                kill_tasks(node.home)


def test_the_demo_passes(tmp_path, program):
    environ = {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "TMPDIR": str(tmp_path)}
    ran = subprocess.run(
        [*program, "--json", "demo"],
        env=environ,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=240,
        check=False,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    assert [row["step"] for row in json.loads(ran.stdout)["steps"]] == list(range(1, 8))


@needs("make")
def test_make_runs_in_a_path_without_a_space_with_a_short_tmpdir_and_enough_files(fleet):
    top = fleet.repository("built", {"Makefile": MAKEFILE})
    tree, home, temporary, mode, files_max = fleet.home.run("run", "mini", "--", "make", cwd=top).out.splitlines()
    assert " " not in tree + home + temporary
    assert [
        file["path"] for file in fleet.home.ask("diff", fleet.home.ask("task", "list")[0]["task"], cwd=top)["files"]
    ] == ["build/out"]
    assert len(temporary) <= len("/var/folders/zz/zyxvpxvq6csfxvn_n0000000000000/T/")
    assert mode == "700"
    assert int(files_max) > FILES_MAX
    until("TMPDIR is gone", lambda: not os.path.lexists(Path(temporary).parent))


def test_input_from_a_named_fifo_ends(fleet, tmp_path):
    os.mkfifo(tmp_path / "fifo")
    words = fleet.home.words("run", "mini", "--no-tree", "-i", "--", "wc", "-c")
    script = 'printf hello >"$0" & exec "$@" <"$0"'
    ran = subprocess.run(
        ["sh", "-c", script, tmp_path / "fifo", *words],
        env=fleet.home.environ,
        capture_output=True,
        timeout=60,
        check=True,
    )
    assert ran.stdout == b"5\n"


@needs_tmux
def test_a_terminal_has_job_control_and_its_end_is_seen_also_without_a_last_word(fleet):
    laptop, mini = fleet.nodes
    terminal = new(laptop, "mini")
    enter(mini, terminal, "sh -c 'echo sleeps$((1+1)); exec sleep 1000'")
    wait_for(mini, terminal, "sleeps2")
    tmux(mini, "send-keys", "-t", f"={terminal}:", "C-z")
    wait_for(mini, terminal, "Stopped")
    enter(mini, terminal, "kill -9 %1; exec sh -c 'exit 7'")
    until("it has ended", lambda: row_of(mini, terminal)["status"] == "ended")
    assert ask(mini, "tasks", terminals=True)[0]["exit_code"] == 7
    ask(mini, "terminal.restart", terminal=terminal)
    os.kill(read_executor_process(next(mini.home.glob(f"tasks/{terminal[:8]}*")))[0], signal.SIGKILL)
    until("it is lost", lambda: ask(mini, "tasks", terminals=True)[0]["state"] == "lost")


def test_a_small_job_is_planned_written_and_reviewed(fleet):
    top = fleet.repository("greeting")
    fleet.home.ask("job", "profile", "edit", "check", "true", "--anyway", cwd=top)
    fleet.on(PLANNER).play(letter("plan.toml", PLAN))
    fleet.on(WRITER).play(f"WRITE hello.txt hello\n{done()}")
    job = fleet.home.ask("job", "start", "Greet", "--detach", "--yes", "--on", "laptop", cwd=top)["job"]

    def allow_and_look():
        for node in fleet.nodes:  # Without a sandbox a person must agree, on whichever machine got the task.
            for item in ask(node, "inbox"):
                if item["name"] == node.name:
                    node.run("--yes", "allow", item["id"])
        return fleet.show(job)["state"] in ("ready", "failed")

    until("the job has ended", allow_and_look, 100)
    assert fleet.show(job)["state"] == "ready"
    assert fleet.prompts(REVIEWER)


def test_a_node_in_the_background_looks_names_up(fleet, program):
    tower = Mac(fleet.network, "tower", program)
    tower.run("up", "-d", "--name", "tower", "--listen", f"127.0.0.1:{free_port()}", "--no-discovery", "--api", "off")
    try:
        fleet.network.pair(fleet.home, tower)
        tower.run("machine", "connect", "laptop", f"localhost:{fleet.home.facts['listen'][0].rpartition(':')[2]}")
    finally:
        tower.run("down", code=None)
