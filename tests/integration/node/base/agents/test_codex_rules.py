"""Files of rules mean to us what they mean to the real Codex, and no file takes long or reaches outside."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest

from node.base.agents.codex.rules import FORBIDDEN, as_rules, read_rules, received_rules
from tests.support.fakes.agents import PLACES, needs

EXPRESSIONS = r"""
"a" + "b" * 2 + 2 * "c"
"%s-%d%%" % ("a", 3) + "%s" % None
"{}{{}}{name}".format(True, name="b") + "{1}{0}".format("a", "b")
f"{WORD}-{NUMBER}"
"a\tb\u00e9\x41\101\d" + r"\n" + '''c'''
" ".join([a + b for a in ["x", "y"] if a != "y" for b in ("1", "2")])
" ".join(sorted(TABLE, reverse=True) + TABLE.keys() + [str(v) for v in TABLE.values()])
" ".join(["%s=%s" % (k, v) for k, v in {k: v + 1 for k, v in TABLE.items()}.items()])
"|".join(" a  b ".split() + "a,b,,c".split(",", 2) + "a,b,c".rsplit(",", 1) + list("a=b".partition("=")))
"aBc d".upper() + "aBc d".lower() + "aBc d".title() + "aBc d".capitalize() + "xax".strip("x") + " a ".lstrip()
"abab".replace("a", "c", 1).removeprefix("c").removesuffix("b") + str("abab".rfind("a") + "abab".count("b"))
WORD[1:] + WORD[::-1] + WORD[-1] + ["a", "b"][-2]
str(-7 // 2) + str(-7 % 3) + str(6 & 3 | 8 ^ 1) + str(len(WORD)) + str(int("12")) + str(max(1, 2)) + str(abs(-1))
" ".join([str(i) + w for i, w in enumerate(reversed(["a", "b"]), 1)] + [a + str(b) for a, b in zip(["c"], range(4, 9))])
str(any([0, ""])) + str(all([])) + str("i" in WORD) + str("z" not in TABLE) + str(not []) + str([1] < [2])
("" or "a") + ("b" and "c") + ("d" if NUMBER > 3 else "e") + (lambda x, y="g": x + y)("f")
type("") + type([]) + type({}) + type(()) + type(1) + type(None) + type(True)
" ".join(sorted(["bb", "a", "ccc"], key=lambda word: -len(word))) + str(TABLE.get("z", 5)) + chr(ord("a") + 1)
joined("a", "b", "c", end="!") + joined(*["d"], **{"sep": "+", "end": "?"}) + first_long(["a", "skip", "long", "later"])
""".strip().split("\n")
PROGRAM = '''
"""Rules."""
WORD, NUMBER = "git", 3
TABLE = {"b": 1, "a": 2}
TABLE["c"] = 3
TABLE["c"] += 1

def joined(first, *rest, sep="-", **more):
    return sep.join([first] + list(rest)) + more["end"]

def first_long(words: list[str]) -> str:
    for word in words:
        if word == "skip":
            continue
        elif len(word) > 1:
            return word
    return ""

def forbid(*words, **more):
    prefix_rule(list(words), "forbidden", **more)

tools = ["npm"]
same = tools
tools += ["yarn"]
tools.append("stop")
tools.extend(["never"])
for tool in same:
    if tool == "stop":
        break
    forbid(tool, ["publish", "unpublish"], justification="Ask " + tool, match=[tool + " publish"])
[prefix_rule(["git", word], decision) for word, decision in (("gc", "prompt"), ("log", "allow"))]
prefix_rule(["rm"], "forbidden", [["rm", "a"]], ["ls"], "All by position")
host_executable(name="git", paths=["/usr/bin/git"])
network_rule(host="example.org", protocol="https", decision="allow", justification="Allow https_connect access")
'''
COMMANDS = [
    "npm publish",
    "yarn unpublish",
    "npm install",
    "stop publish",
    "never publish",
    "git gc",
    "git log",
    "rm a",
]


def check(folder: Path, text: str, command: str) -> Any:
    (folder / "a.rules").write_text(text)
    words = ["codex", "execpolicy", "check", "--rules", "a.rules", *command.split()]
    done = subprocess.run(
        words, cwd=folder, env={"PATH": PLACES, "HOME": str(folder)}, capture_output=True, check=False
    )
    assert done.returncode == 0, done.stderr.decode()
    return json.loads(done.stdout)


def rewritten(text: str) -> str:
    """Return the file that a worker makes of this one."""
    rules, is_complete = read_rules(text)
    assert is_complete
    return "".join(f"{line}\n" for decision, lines in rules.items() for line in received_rules(lines, decision))


@needs("codex")
def test_expressions_have_the_values_that_codex_gives_them(tmp_path: Path):
    text = PROGRAM + "".join(f'prefix_rule(["show"], justification="<" + ({value}) + ">")\n' for value in EXPRESSIONS)
    at_home = check(tmp_path, text, "show")
    assert len(at_home["matchedRules"]) == len(EXPRESSIONS)
    assert check(tmp_path, rewritten(text), "show") == at_home


@needs("codex")
def test_commands_get_the_decisions_that_codex_gives_them(tmp_path: Path):
    text = PROGRAM + 'network_rule("Evil.test.:8080", "socks5_tcp", "deny")\n'
    at_home = [check(tmp_path, text, command) for command in COMMANDS]
    assert {found.get("decision") for found in at_home} == {"forbidden", "prompt", "allow", None}
    assert [check(tmp_path, rewritten(text), command) for command in COMMANDS] == at_home


def test_a_rule_for_any_case_stays_one():
    line = 'prefix_rule(pattern=["rm"], decision="forbidden", canonical_matching=True)'
    assert rewritten(line) == f"{line}\n"


def test_the_last_rule_for_a_host_decides():
    decisions = [
        ("a.test", "allow"),
        ("A.test.:443", "deny"),
        ("a.test", "prompt"),
        ("b.test", "forbidden"),
        ("b.test", "allow"),
        ("[fd00::1]:80", "forbidden"),
    ]
    rules, is_complete = read_rules("".join(f'network_rule("{host}", "http", "{how}")\n' for host, how in decisions))
    assert is_complete
    denials = received_rules(rules[FORBIDDEN], FORBIDDEN)
    assert as_rules(denials) == [{"url": url, "sandbox": "yes"} for url in ("a.test", "[fd00::1]")]


def test_thousands_of_plain_rules_are_read():
    text = "".join(f'prefix_rule(pattern=["make", "a{number}"], decision="allow")\n' for number in range(3000))
    rules, is_complete = read_rules(text, steps_max=0)
    assert (len(rules["allow"]), is_complete) == (3000, True)


@pytest.mark.parametrize(
    "text",
    [
        'network_rule("*.test", "https", "forbidden")',
        'network_rule("a.test", "https", "never")',
        'prefix_rule(["a"], "never")',
        'prefix_rule([{"a": 1}], "forbidden")',
        'prefix_rule(["\\ud800"], "forbidden")',
        'load("other.rules", "words")',
        'fail("no")',
        "import os",
        '"".__class__()',
        "len.func()",
        '"{0.__class__}".format(1)',
        '"%999999999d" % 1',
        'f"{1:999999999}"',
        'str(["a"])',
        '"a" * 10_000_000_000',
        "range(10_000_000_000)",
        'a = "a" * 9000\nb = a.replace("", a)',
        "a = 9\nfor _ in range(99):\n  a = a * a",
        "a = []\na.append(a)\na == a",
        "def f():\n  f()\nf()",
        "[0 for a in range(999) for b in range(999)]",
        "(" * 9999,
    ],
    ids=lambda text: text[:40],
)
def test_what_is_invalid_or_unbounded_is_not_understood(text: str):
    assert not read_rules(text, steps_max=20_000)[1]


@pytest.mark.parametrize(
    "first", ['"""', "def prefix_rule(**given): pass", "[0 for a in range(999) for b in range(999)]"]
)
def test_a_received_line_cancels_no_later_one(first: str):
    denial = 'prefix_rule(pattern=["rm"], decision="forbidden")'
    assert received_rules([first, denial], FORBIDDEN) == [denial]
