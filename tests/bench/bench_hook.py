"""The hook as a whole process with 500 rules, against ``python -I -S -c 'import json, socket'``: 200 calls of each in
turn, with the node up and down.
"""

from __future__ import annotations

import json
import resource
import statistics
import sys
import tempfile
from pathlib import Path

from node.base.home.paths import find_home
from node.hooks.command import hooks_config
from tests.bench.bench_commands import binary, timed
from tests.process.nodes import git, open_network, repository

BARE = [sys.executable, "-I", "-S", "-c", "import json, socket"]
FORMS = (
    'deny command="tool{} push --force*"',
    'ask path="folder{}/**"',
    'allow command="make target{}"',
    'ask command="git alias{}"',
)
CALLS = {
    "no rule's program": ("Bash", {"command": "ls -la src"}),
    "parsed and denied": ("Bash", {"command": "cd . && git push --force origin main"}),
    "an edit": ("Edit", {"file_path": "src/a.py", "old_string": "a", "new_string": "b"}),
}


def _measure(command: list[str], **how: object) -> tuple[float, float]:
    """Return the wall time and the processor time of a command, in ms."""
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    return 1000 * timed(command, **how), 1000 * (sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before)


def _compare(title: str, commands: dict[str, list[str]], rounds: int, **how: object) -> None:
    rows = [[_measure(command, **how) for command in (BARE, *commands.values())] for _ in range(rounds + 1)][1:]
    figures = []
    for column in zip(*rows, strict=True):
        wall, cpu = zip(*column, strict=True)
        figures.append(
            (statistics.median(wall), statistics.quantiles(wall, n=100, method="inclusive")[98], statistics.median(cpu))
        )
    for name, own in zip(commands, figures[1:], strict=True):
        parts = (
            f"{label} {ms:5.1f} ms {ms / bare:4.2f}x"
            for label, ms, bare in zip(("p50", "p99", "cpu"), own, figures[0], strict=True)
        )
        print(f"{title:29} {name:14}", *parts, sep="  ")


def main(rounds: int = 200) -> None:
    with tempfile.TemporaryDirectory() as folder, open_network(Path(folder)) as network:
        node = network.node("laptop")
        node.settings = f"rules = {json.dumps([FORMS[number % len(FORMS)].format(number) for number in range(500)])}\n"
        shop = repository(node)
        (shop / ".hivemesh").mkdir()
        (shop / ".hivemesh/rules").write_text('deny command="git push --force*"\n')
        git(node, shop, "add", "-A")
        git(node, shop, "commit", "-qm", "rules")
        node.up()
        installed = hooks_config(find_home(str(node.home), {}), "claude")["hooks"]["PreToolUse"][0]["hooks"][0][
            "command"
        ]
        commands = {"as installed": ["/bin/sh", "-c", installed], "hivemesh hook": [*binary(), "hook", "PreToolUse"]}
        env = {"PATH": node.environ["PATH"], "HOME": str(node.user), "HIVEMESH_HOME": str(node.home)}
        for state in ("up", "down"):
            for title, (tool, tool_input) in CALLS.items():
                event = {"session_id": "s", "cwd": str(shop), "tool_name": tool, "tool_input": tool_input}
                _compare(
                    f"node {state}, {title}", commands, rounds, input=json.dumps(event).encode(), env=env, cwd=shop
                )
            node.end()


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
