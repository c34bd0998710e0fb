"""Every command of the parser's tree, also each one that is added later, on a real machine without a network."""

from __future__ import annotations

import argparse
import json
import re
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from node.cli.commands import COMMANDS, command_parser
from node.sessions.sample import write_sample
from tests.house.test_docs import parsers
from tests.lan.lab import open_lab
from tests.process.nodes import ROOT, Node, git, repository
from tests.process.troubles import open_clinic, patient, pid_of, start
from tests.support.fakes.service_managers import ServiceManagers

HOSTILE = "a\x1b[31mb\u202ec"
RUN_ON = {
    ("up",),
    ("self", "up"),
    ("self", "down"),
    ("share", "index", "serve"),
    ("demo",),
    ("machine", "pair"),
    ("self", "uninstall"),
}
"""Commands that go on by design, or end all; they have tests of their own."""
ASK_FOR_MORE = {"self backup", "join -", "machine key root sign"}
"""Advised commands that go on to ask for a secret or for arguments."""
LAST = ("machine leave", "down")
SERVERS = {("mcp",), ("share", "index", "stdio")}
"""Commands that end only with their input."""
NOT_JSON = {("hook",), ("pipe",), ("help",), *SERVERS}
"""Commands whose output is help, or a protocol of another program."""


def command_lines(word: str) -> list[list[str]]:
    """List every command, with a word for each argument that it needs."""
    lines = []
    for name in sorted(COMMANDS, key=lambda name: (name in LAST, name == "down")):
        for words, parser in parsers(command_parser(name), name.split()):
            needed = [
                one
                for one in parser._actions
                if not one.option_strings and one.required and not isinstance(one, argparse._SubParsersAction)
            ]
            if words == ["self", "debug"]:
                # It refuses a file that exists. A bundle takes as long as all other commands, and has its own test.
                lines.append([*words, "a.txt"])
            elif tuple(words) not in RUN_ON:
                lines.append([*words, *(str(next(iter(one.choices))) if one.choices else word for one in needed)])
    return [
        *lines[:-2],
        ["up", "--listen", word],
        ["join", "-"],
        ["rule", "add", "-"],
        ["run", "mini", "--", "true"],
        lines[-2],
        ["down", "--terminals"],  # This stops the node if no terminal runs, so only `down` may follow.
        lines[-1],
    ]


def run_all(
    node: Node, folder: Path, calls: list[tuple[list[str], str]]
) -> list[tuple[list[str], int | None, str, str]]:
    (listed := node.user / "calls.json").write_text(json.dumps(calls))
    words = [*node.prefix, sys.executable, str(ROOT / "tests/process/every_command.py"), str(listed)]
    done = subprocess.run(
        words,
        env=node.environ | {"HIVEMESH_HOME": str(node.home)},
        cwd=folder,
        capture_output=True,
        text=True,
        check=True,
    )
    return [(call[0], *json.loads(line)) for call, line in zip(calls, done.stdout.splitlines(), strict=True)]


def hints_in(results: list[tuple[list[str], int | None, str, str]]) -> list[list[str]]:
    """List the commands that errors advise, except those that need a value of the user; a start of the node
    is first, and its stop last.
    """
    hints = [json.loads(out)["error"]["hint"] for _, _, out, _ in results if out.startswith('{"error"')]
    commands = {found for hint in hints for found in re.findall(r"(?:^|: |`)hivemesh ([-a-z ]+)(?=$|[`;,])", hint)}
    commands -= {"up", "fleet --watch --json"}  # They run on.
    return [
        command.split()
        for command in sorted(commands, key=lambda command: (command != "up -d", command == "down", command))
    ]


def is_json(out: str) -> bool:
    try:
        return out.endswith("\n") and all(json.loads(line) is not NotImplemented for line in out.splitlines())
    except ValueError:
        return False


def fault_of(words: list[str], code: int | None, out: str, err: str) -> str:
    if code is None:
        return "does not end"
    if "Traceback" in err or "because of an error in the node" in out + err:
        return "breaks"
    if "--json" not in words:
        return "shows control characters" if "\x1b" in out + err or "\u202e" in out + err else ""
    command = [word for word in words if not word.startswith("--")]
    if any(tuple(command[: len(one)]) == one for one in NOT_JSON) or (command[:2] == ["self", "events"] and not out):
        return ""
    if not is_json(out):
        return "prints something else than JSON"
    if command[0] in ("run", "logs", "wait") or command[:2] in (["self", "events"], ["job", "logs"]):
        return ""
    values_max = 2 if command[:2] == ["slash", "inbox"] else 1  # It runs `inbox`, then `mail`.
    return "prints several values" if out.count("\n") > values_max else ""


@pytest.mark.parametrize(
    ("state", "options", "word", "stdin"),
    [
        ("down", ["--json"], "x", "closed"),
        ("many", ["--json", "--yes"], "shop", "/dev/zero"),
        ("many", [], HOSTILE, "/dev/zero"),
    ],
    ids=["down", "many", "plain"],
)
def test_json_is_one_value_nothing_waits_for_input_and_advice_works(
    tmp_path: Path, state: str, options: list[str], word: str, stdin: str
):
    with (
        open_lab() as lab,
        open_clinic(tmp_path) as network,
        closing(ServiceManagers(tmp_path / "managers", works=False)) as managers,
    ):
        lab.add_host("mini")
        mini = patient(network)
        mini.prefix, mini.environ["PATH"] = lab.command("mini"), f"{managers.folder}:{mini.environ['PATH']}"
        shop = repository(mini)
        if state == "many":
            (shop / "README.md").write_text(f"# Shop {HOSTILE}\n\nPrices are whole cents.\n")
            git(mini, shop, "add", "-A")
            git(mini, shop, "commit", "-qm", HOSTILE)
            write_sample(mini.user / ".claude", mini.user / ".codex", time.time_ns() // 1_000_000)
        if state != "down":
            start(mini)
        finite = "/dev/null" if stdin == "/dev/zero" else stdin
        calls = [([*options, *line], finite if tuple(line) in SERVERS else stdin) for line in command_lines(word)]
        if state == "many":
            before = (
                ["run", "mini", "--", "echo", HOSTILE],
                ["invite"],
                ["share", "index", "build"],
                ["share", "add", "--outsider", "shop"],
                ["lesson", "add", f"Use {HOSTILE} here"],
                ["fleet", "hold", "--reason", HOSTILE],
            )
            calls[:0] = [(["--json", "--yes", *line], "/dev/null") for line in (*before, ["fleet", "release"])]
        results = run_all(mini, shop, calls)
        faults = [
            f"{' '.join(ran[0])!r} {fault}: {(ran[2] + ran[3])[-300:]!r}"
            for ran in results
            if (fault := fault_of(*ran))
        ]
        if state == "down":
            (shop / "tasks.toml").unlink()  # `job file init` has run since an error advised it.
            advised = run_all(mini, shop, [(words, stdin) for words in hints_in(results)])
            faults += [
                f"the advice {' '.join(words)!r} ends with {code}: {err!r}"
                for words, code, _, err in advised
                if code != (2 if " ".join(words) in ASK_FOR_MORE else 0)
            ]
        if pid_of(mini):
            mini.run("down", "--terminals", "--yes")
        assert not faults, "\n".join(faults)
