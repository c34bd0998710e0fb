"""Real nodes where Python or the system lacks something, or where one part has a bug."""

from __future__ import annotations

import os
import sys

import pytest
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


@pytest.mark.parametrize(
    "code",
    [
        pytest.param(
            "import ifaddr, os; ifaddr.get_adapters = lambda: os.close(-1)", id="the interfaces cannot be listed"
        ),
        pytest.param("import pwd; pwd.getpwuid = {}.__getitem__", id="the account has no name"),
    ],
)
def test_a_node_starts_where_a_look_at_the_system_fails(tmp_path, code):
    """Tests node.machines.reachability and node.base.system.account."""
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
real = TerminalHost.{0}
def fails(*_):
    TerminalHost.{0} = real
    raise AttributeError("a secret")
TerminalHost.{0} = fails
"""


@needs_tmux
@pytest.mark.parametrize("step", ["_prepare", "_launch"])
def test_an_unforeseen_error_in_opening_a_terminal_fails_only_that_terminal(tmp_path, step):
    with open_terminal_network(tmp_path) as network:
        laptop, mini = network.node("laptop").up(), network.node("mini")
        mini.settings += '[terminals]\nallow = "mine"\n'
        network.pair(laptop, mini.up(through=after(FAILS_ONCE.format(step))))
        said = laptop.run("terminal", "new", "mini", "--name", "one", code=1).err
        assert "AttributeError" in said
        assert "secret" not in said
        assert new(laptop, "mini", "--name", "one")
        assert "AttributeError" in "".join(mini.ask("status")["warnings"])
        mini.end()
        assert network.tracebacks(), "the log has it for a bug report"
        for log in [*mini.home.glob("log/*"), tmp_path / "mini.stderr"]:
            os.unlink(log)
