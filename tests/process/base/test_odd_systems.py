"""Real nodes where Python or the system lacks something, or where one part has a bug."""

from __future__ import annotations

import os
import sys

import trio

from tests.fakes.launched import real_sandbox
from tests.process.nodes import open_network, repository
from tests.process.terminals import needs_tmux, new, open_terminal_network


def after(code: str) -> tuple[str, str]:
    """Words for Python that run some code, and then ``hivemesh``."""
    return "-c", f"{code}\nimport sys; from node.cli.entry import main; sys.exit(main())"


def test_tasks_run_with_and_without_a_sandbox_on_a_python_without_the_optional_names(tmp_path):
    trio.run(real_sandbox, tmp_path)
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.settings = 'runs = "mine"\n'
        for node in (laptop, mini):
            node.program = (sys.executable, "-m", "tests.fakes.lean_python")
            node.up()
        network.pair(laptop, mini)
        shop, script = repository(laptop), f"cat a.txt; test -e {mini.home}/config.toml && echo outside; exit 3"
        # The first executor is spawned, and later ones are forked.
        for _ in range(2):
            assert laptop.run("run", "mini", "--", "sh", "-c", script, cwd=shop, code=3).out == "one\n"
        mini.run("config", "set", "tasks.sandbox", "off")
        assert laptop.run("run", "mini", "--", "sh", "-c", script, cwd=shop, code=3).out == "one\noutside\n"


def test_a_node_starts_where_the_interfaces_cannot_be_listed_and_the_account_has_no_name(tmp_path):
    """Tests node.machines.reachability and node.base.system.account."""
    code = "import ifaddr, os, pwd; ifaddr.get_adapters = lambda: os.close(-1); pwd.getpwuid = {}.__getitem__"
    with open_network(tmp_path) as network:
        mini = network.node("mini")
        mini.environ = {
            name: value for name, value in mini.environ.items() if name not in ("LOGNAME", "USER", "LNAME", "USERNAME")
        }
        mini.up("--runs", "mine", through=after(code), discovery=True)
        network.pair(mini, laptop := network.node("laptop").up())
        assert laptop.run("run", "mini", "--", "echo", "ran", cwd=repository(laptop)).out == "ran\n"


FAILS_ONCE = """
from node.terminals.host.host import TerminalHost
def fail_once(step, error):
    real = getattr(TerminalHost, step)
    def fails(*_):
        setattr(TerminalHost, step, real)
        raise error("a secret")
    setattr(TerminalHost, step, fails)
fail_once("_prepare", AttributeError)
fail_once("_launch", NameError)
"""


@needs_tmux
def test_an_unforeseen_error_in_opening_a_terminal_fails_only_that_terminal(tmp_path):
    with open_terminal_network(tmp_path) as network:
        laptop, mini = network.node("laptop").up(), network.node("mini")
        mini.settings += '[terminals]\nallow = "mine"\n'
        network.pair(laptop, mini.up(through=after(FAILS_ONCE)))
        for error in ("AttributeError", "NameError"):
            said = laptop.run("terminal", "new", "mini", "--name", "one", code=1).err
            assert error in said
            assert "secret" not in said
            assert error in "".join(mini.ask("status")["warnings"])
        assert new(laptop, "mini", "--name", "one")
        mini.end()
        assert network.tracebacks(), "the log has it for a bug report"
        for log in [*mini.home.glob("log/*"), tmp_path / "mini.stderr"]:
            os.unlink(log)
