"""The parser against tree-sitter's grammar of bash, and the commands that it predicts against those that
bash starts.
"""

import random
import shutil
import subprocess

import pytest
import tree_sitter
import tree_sitter_bash

from hive.shell.placeholders import fits, widened
from hive.shell.shell import read_line_untrusted
from hive.shell.shell_syntax import parse_untrusted
from tests.effort import soak_only
from tests.support.fakes.gate import corpus

WORDS = [
    "a",
    "b",
    "'c d'",
    '"e;f"',
    "g\\ h",
    "''",
    "$x",
    '"$x"',
    "$y",
    '"${y}z"',
    "${x:-i}",
    "{j,k}l",
    "$'m\\x6e'",
    "o#p",
    '"$@"',
    "$1",
    '"${v[@]}"',
    "$(echo q r)",
    '"$(echo $x)"',
    "`echo s`",
    "${x:=t}",
    "$((1 + 2))",
    "${y%.*}",
    "u.v",
    "$x$y",
    '"$*"',
    "$v",
]
SIMPLE = [
    "rec W",
    "rec W W",
    "rec W W",
    "x=W",
    "y=W",
    "x+=W",
    "x=W rec W",
    "true",
    "false",
    "export y=W",
    "v=(W W)",
    "set -- W W",
    "shift",
    "unset x",
    "read x <<< W",
    "echo W",
    "eval 'y=$x'",
    "rec W 2>/dev/null",
    "IFS=a",
    "x=W y=$x",
]
COMPOUND = [
    "C; C",
    "C; C; C",
    "C\nC",
    "C && C",
    "C || C",
    "{ C; } | { C; }",
    "( C )",
    "{ C; }",
    "! { C; }",
    "if C; then C; else C; fi",
    "y=$( C )",
    "for x in W W; do C; done",
    "for i in 1 2; do C && continue; C; done",
    "while C; do C; break; done",
    "case W in a) C;; *) C;; esac",
    "{ fN() { C; }; C; fN W; }",
    "{ : <<E\n$(rec W) rec\nE\n}",
    "{ : <<'E'\n$(rec W)\nE\n}",
    "{ C # rec '\n}",
]


def generated(chance, depth=3):
    form = chance.choice(COMPOUND if depth and chance.random() < 0.7 else SIMPLE)
    fill = {"W": lambda: chance.choice(WORDS), "C": lambda: generated(chance, depth - 1), "N": lambda: str(depth)}
    return "".join(fill[letter]() if letter in fill else letter for letter in form)


def our_programs(node):
    if node.kind == "simple" and node.words:
        yield "".join(part.text if part.kind == "text" and not part.quoted else "?" for part in node.words[0])
    words = [*node.words, *node.assignments, *(target for _, _, target in node.redirects)]
    scripts = list(node.children)
    while words:
        for part in words.pop():
            words += part.words
            scripts += [part.script] if part.script else []
    for script in scripts:
        yield from our_programs(script)


def their_programs(node):
    if node.type in ("command_name", "declaration_command", "unset_command"):
        yield node.children[0].text.decode()
    for child in node.children:
        yield from their_programs(child)


def test_tree_sitter_finds_the_same_programs():
    parser, chance = tree_sitter.Parser(tree_sitter.Language(tree_sitter_bash.language())), random.Random(1)
    compared, different = 0, []
    for line in (*corpus("everyday_commands"), *corpus("force_pushes"), *(generated(chance) for _ in range(500))):
        root = parser.parse(line.encode()).root_node
        # tree-sitter takes these for programs
        if root.has_error or line.startswith(("time ", "coproc ", "{fd}")) or "! {" in line:
            continue
        script, problem = parse_untrusted(line)
        compared += 1
        if problem or sorted(filter(str.isalnum, our_programs(script))) != sorted(
            filter(str.isalnum, their_programs(root))
        ):
            different.append(line)
    assert not different
    assert compared > 700


@pytest.mark.parametrize("count", [200, *soak_only(10_000)])
def test_bash_starts_no_command_that_was_not_predicted(tmp_path, count):
    chance = random.Random(count)
    lines = [f'x=a; y=; set -- b; {generated(chance)}; rec $x "$y"' for _ in range(count)]
    record = "exec 3>&1 >/dev/null; rec() { local IFS=/; printf '%s\\0' \"$n $*\" >&3; }\n"
    (tmp_path / "lines").write_text(record + "".join(f"n={number}; ( {line} )\n" for number, line in enumerate(lines)))
    ran = subprocess.run(
        [shutil.which("bash"), "--norc", "lines"],
        cwd=tmp_path,
        env={"PATH": ""},
        input="",
        capture_output=True,
        text=True,
        check=True,
    )
    readings = [read_line_untrusted(line, "/", {}) for line in lines]
    missed, exact, starts = [], 0, ran.stdout.split("\0")[:-1]
    for number, _, words in (start.partition(" ") for start in starts):
        reading = readings[int(number)]
        predicted = [
            widened("/".join(command.words[1:])) for command in reading.invocations if command.program == "rec"
        ]
        exact += words in predicted
        if not reading.problem and not any(fits(one.replace("*/", "*").replace("/*", "*"), words) for one in predicted):
            missed.append((lines[int(number)], words, predicted))
    assert not sorted(missed, key=lambda miss: len(miss[0]))[:8]
    assert exact > len(starts) / 2 > count / 2
