"""A command behind an unknown wrapper gets the caution that it gets alone."""

import pytest

from tests.integration.node.hooks.gate.test_danger import CASES
from tests.support.fakes.gate import corpus

RULES = ('deny command="make deploy"', "deny command=wget", 'deny command="rm -r src"', "deny path=notes.txt")


def simple(lines: list[str]) -> list[str]:
    """Keep the lines of one command, which a wrapper can stand before."""
    shell_only = ("eval", "exec", "trap", "alias", "source", "coproc", "install")
    return [
        line
        for line in lines
        if not set(line) & set(";&|\n(){`") and line.split()[0].isalnum() and line.split()[0] not in shell_only
    ]


@pytest.mark.parametrize("row", sorted(CASES.keys() - {"open-shell"}))
def test_each_danger_asks_behind_a_wrapper(gate, row):
    gate.write("", "../.ssh/id_ed25519")
    gate.write("4242", f"{gate.data}/run/lock")
    assert gate.other_than("ask", [f"rtk {line}" for line in simple(CASES[row][0])]) == []


def test_everyday_commands_pass_behind_a_wrapper(gate):
    # The unknown program itself may open a key that it is given.
    lines = [f"rtk {line}" for line in simple(corpus("everyday_commands")) if "/.ssh" not in line]
    assert gate.other_than("none", lines) == []


@pytest.mark.parametrize(
    "wrapper",
    [
        "rtk",
        "rtk proxy",
        "rtk test",
        "sudo rtk timeout 5 retry -n 3",
        "doppler run --config test --",
        "envchain aws",
        "nix develop -c",
        "./with-env.sh A=1",
        "bash scripts/retry.sh 3",
        "uv --quiet run",
        "pnpm -r exec",
        "jail " + "--bind /a " * 30 + "--",
    ],
)
def test_deny_lines_hold(gate, wrapper):
    gate.set(*RULES)
    lines = ["make deploy", "wget x", "cat notes.txt", "cp a notes.txt", "sh -c 'cd web && rtk make deploy'"]
    assert gate.other_than("deny", [f"{wrapper} {line}" for line in lines]) == []


def test_a_command_that_is_only_mentioned_passes(gate):
    gate.set(*RULES)
    lines = [
        "echo rtk make deploy",
        "rtk echo git push --force",
        "rtk grep -rn wget src",
        "rtk git commit -m 'make deploy'",
        "rtk git rm -r src",
        "ag wget",
        "man git push --force",
        "notes new 'git push --force'",
        "echo 'make deploy' | highlight --language bash",
        "brew info wget",
        "conda install wget parted",
        "cargo test reboot",
        "bazel shutdown",
        "starship init bash",
        "browser eval 'document.title('",
        "lint src/wget " + " ".join(f"file{number}.py" for number in range(300)),
    ]
    assert gate.other_than("none", lines) == []


def test_a_guess_allows_nothing_and_needs_no_allow_line(gate):
    gate.set('allow command="pytest*"', 'allow command="rtk git *"', 'allow command="rtk npm publish" danger=yes')
    lines = ("rtk pytest", "rtk git status", "rtk git push -f", "rtk npm publish")
    assert [gate.verdict(line) for line in lines] == ["none", "allow", "ask", "allow"]


def test_the_rules_of_the_repository_that_a_guess_reaches_hold(gate):
    gate.write('deny command="git commit" branch=main')
    assert gate.verdict("rtk git -C shop commit", cwd=gate.home) == "deny"


def test_endless_wrappers_ask(gate):
    assert gate.verdict("a -x env " * 100 + "true") == "ask"
