"""Real nodes where Python lacks something."""

from __future__ import annotations

import sys

import trio

from tests.process.nodes import open_network, repository
from tests.support.fakes.launched import real_sandbox


def after(code: str) -> tuple[str, str]:
    """Words for Python that run some code, and then ``hivemesh``."""
    return "-c", f"{code}\nimport sys; from node.cli.entry import main; sys.exit(main())"


def test_tasks_run_with_and_without_a_sandbox_on_a_python_without_the_optional_names(tmp_path):
    trio.run(real_sandbox, tmp_path)
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        mini.settings = 'runs = "mine"\n'
        for node in (laptop, mini):
            node.program = (sys.executable, "-m", "tests.support.fakes.lean_python")
            node.up()
        network.pair(laptop, mini)
        shop, script = repository(laptop), f"cat a.txt; test -e {mini.home}/config.toml && echo outside; exit 3"
        # The first executor is spawned, and later ones are forked.
        for _ in range(2):
            assert laptop.run("run", "mini", "--", "sh", "-c", script, cwd=shop, code=3).out == "one\n"
        mini.run("config", "set", "tasks.sandbox", "off")
        assert laptop.run("run", "mini", "--", "sh", "-c", script, cwd=shop, code=3).out == "one\noutside\n"
