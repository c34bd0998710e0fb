"""The main jobs under the rules of Apple's kernel. No Mac takes part; see ``tests/process/as_on_macos.py``."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from node.tasks.launcher.executor_handle import read_executor_process
from tests.process.as_on_macos import FILES_MAX, Mac, make_copy
from tests.process.jobs import Fleet, job_models, kill_tasks, with_agents
from tests.process.nodes import repository, until
from tests.process.terminals import ask, enter, needs_tmux, new, open_terminal_network, row_of, tmux, wait_for
from tests.released.installation import Environment
from tests.support.fakes.agents import needs

MAKEFILE = f"""\
all:
\t@mkdir -p $(CURDIR)/build && echo built >$(CURDIR)/build/out
\t@{sys.executable} -c 'import multiprocessing; multiprocessing.Manager().shutdown()'
\t@printf '%s\\n' "$(CURDIR)" "$$HOME" "$$TMPDIR" "$$(stat -c %a "$$TMPDIR")" "$$(ulimit -n)"
"""


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    """The copy's ``hivemesh``, on a Python that has the cache of ``tests/support/startup`` in spite of ``-E``."""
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
