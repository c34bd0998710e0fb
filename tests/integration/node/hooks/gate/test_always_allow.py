"""An answer with --always covers the call that was shown and no other."""

import random

import pytest

from mesh.base.errors import Refused
from node.hooks.gate.always_allow import exact_rule, named_files
from node.hooks.gate.call import input_for


def rule(gate, subject, tool="Bash", verdict="allow"):
    return exact_rule(
        verdict, agent="claude", project="shop", cwd=str(gate.shop), tool=tool, tool_input=input_for(tool, subject)
    )


def test_the_line_allows_only_the_shown_command(gate):
    shown = """npm test -- "a b" 'c\\d' *.js && ./x > log"""
    gate.set(rule(gate, shown))
    assert [gate.verdict(shown), gate.verdict(shown, agent="codex"), gate.verdict(shown, cwd=gate.home)] == [
        "allow",
        "none",
        "none",
    ]
    assert gate.verdict({"cmd": shown, "workdir": "/"}, "exec_command") == "none"
    chance, variants = random.Random(1), set()
    while len(variants) <= 250:
        at = chance.randint(0, len(shown))
        piece = chance.choice(["", "a", "*", "; b", " -f", "$(b)", "../", "'", "\nb", "A=1 ", "|b"])
        variants.add((shown[:at] + piece + shown[at + chance.randint(0, 4) :]).strip())
    assert not [line for line in variants - {shown} if gate.verdict(line) == "allow"]


def test_no_line_for_what_is_dangerous_or_unclear(gate):
    for line in ("git push -f", "rm -rf ~", "echo $X", "a $(b)", "echo 'a", "a\nb", "echo 'a\tb'", "a" * 3000, ""):
        with pytest.raises(Refused):
            rule(gate, line)
    with pytest.raises(Refused):
        rule(gate, "a", "mcp__a__b")
    gate.set(rule(gate, "git push -f", verdict="deny"))
    assert gate.verdict("git push -f") == "deny"


def test_a_path_or_url_is_taken_literally(gate):
    gate.set(rule(gate, "src/*", "Edit"), rule(gate, "https://a.org/*", "WebFetch"))
    assert gate.verdict("src/*", "Edit") == gate.verdict("https://a.org/*", "WebFetch") == "allow"
    assert (
        gate.verdict("src/a", "Edit")
        == gate.verdict("src/*", "Write")
        == gate.verdict("https://a.org/b", "WebFetch")
        == "none"
    )


def test_the_files_that_a_command_names(gate):
    gate.write("", "web/a.sql")
    named = named_files(
        str(gate.shop), "Bash", {"command": "./build.sh && cd web && sudo python x.py --config=c *.sql < in && make"}
    )
    assert {
        f"{gate.shop}/{name}" for name in ("build.sh", "web/x.py", "web/c", "web/in", "web/a.sql", "web/Makefile")
    } <= set(named)


def test_no_line_for_a_command_that_runs_in_another_folder(gate):
    def rule_in(folder):
        given = {"cmd": "make test", "workdir": str(folder)}
        return exact_rule(
            "allow", agent="codex", project="shop", cwd=str(gate.shop), tool="exec_command", tool_input=given
        )

    assert 'command="make test"' in rule_in(gate.shop)
    with pytest.raises(Refused, match="another folder"):
        rule_in(gate.shop / "src")
