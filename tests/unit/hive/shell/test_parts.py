"""The lessons that the commands of a line teach."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from hive.shell.parts import parts_of
from hive.shell.pattern import covering_patterns, matches, pattern_problem, taught_patterns
from hive.shell.plain_arguments import below


@pytest.mark.parametrize(
    ("line", "approved", "denied"),
    [
        (
            "cd /home/ana/shop/web && timeout 9 make lint 2>&1 | tail -20",
            ["make lint", "cd web", "tail -20"],
            "make lint",
        ),
        ("bash -lc 'pytest -q tests'", ["pytest *"], "pytest *"),
        ("ls\nrm -rf build", ["rm -rf build", "ls *"], "rm -rf *"),
        ("make a && make b", ["make a", "make b"], "make a && make b"),
        ('cargo test --lib "price"', ['cargo test --lib "price"'], 'cargo test --lib "price"'),
        ("git commit -m 'Round prices\n\nHalf up.'", ["git commit -... *"], "git commit -... *"),
    ],
)
def test_a_yes_teaches_each_command_and_a_no_the_one_to_blame(line, approved, denied):
    assert taught_patterns("Bash", line, folder="/home/ana/shop") == approved
    assert taught_patterns("Bash", line, folder="/home/ana/shop", denied=True) == [denied]


@pytest.mark.parametrize(
    "line",
    [
        "cd /etc && cat passwd",
        "echo x | psql",
        "ls > a",
        "sudo ls",
        "ls $X",
        "ls | xargs rm",
        'deploy "a b"',
        "cargo test",
        "ls '",
    ],
)
def test_a_line_whose_commands_depend_on_each_other_is_learned_as_it_is(line):
    assert taught_patterns("Bash", line) == [line]


def test_released_patterns_cover_what_they_covered():
    assert matches("cd web && pytest * | tail *", "Bash", "cd web && pytest a | tail")
    assert matches("cargo test a", "Bash", "cargo test a")
    assert not matches("cargo test a", "Bash", "cargo test b")
    assert matches("pytest -... *", "Bash", "pytest -k a")
    assert not matches("pytest *", "Bash", "pytest -k a")
    assert covering_patterns("Bash", "pytest -k a") == [["pytest -k a", "pytest -... *"]]
    assert all(
        pattern_problem("Bash", f"{head} -... *")
        for head in ("python", "bash -c", "find -exec", "git", "uv run", "sudo ls")
    )


def test_a_path_is_below_a_tree_only_by_whole_names():
    assert [below(path, "/a/b", "/a") for path in ("./c", "/a", "/ab", "c/../d")] == ["b/c", "", None, None]


WORDS = (
    "cd env timeout 5 uv run python -m git log sed -n ls a - -- '' * ~ && | ; "
    "> ( ) CI=1 $X bash -c npx source command xargs -- -S"
)


@settings(max_examples=200, deadline=None, derandomize=True)
@given(st.lists(st.sampled_from(WORDS.split()), max_size=7).map(" ".join), st.booleans())
def test_every_taught_pattern_is_valid(line, denied):
    assert not any(pattern_problem("Bash", pattern) for pattern in taught_patterns("Bash", line, denied=denied))


@pytest.mark.parametrize("line", ["pytest -q tests/a.py", "cat src/a.py", "make lint", "touch src/a.py", "cd src"])
def test_a_plain_command_may_be_allowed_by_a_learned_line(line: str) -> None:
    assert [part.allowable for part in parts_of(line, "/work/app")] == [True]


@pytest.mark.parametrize(
    "line",
    [
        "cat /etc/hosts",
        "cat src/../../other/a.py",
        "cat server.pem",
        "cat src/a.py > src/b.py",
        "cat < /etc/hosts",
        "cat $(echo src/a.py)",
        "cd /etc",
        "touch Makefile",
        "rm Makefile",
        "LD_PRELOAD=a.so pytest",
        "make -f /etc/other",
        "git config user.name eve",
        "git -c a.b=c fetch",
        "python -c pass",
        "source setup.env",
        "sudo make lint",
        "pytest *.py",
    ],
)
def test_no_learned_line_allows_a_command_that_leaves_the_tree_takes_code_or_touches_secrets(line: str) -> None:
    assert not any(part.allowable for part in parts_of(line, "/work/app"))


@pytest.mark.parametrize("line", ["cd /etc && cat hosts", "echo all | make", "ls; echo 'unfinished"])
def test_no_learned_line_allows_the_end_of_a_line_that_changes_its_meaning(line: str) -> None:
    assert not any(part.allowable for part in parts_of(line, "/work/app")[-1:])


@pytest.mark.parametrize(
    "line",
    ["cat .hidden", "sed -n wout src/a.py", "sed -i s/a/b/e src/a.py", "rg --pre unpack word", "pytest tools/a.py"],
)
def test_a_command_with_a_hidden_file_or_an_argument_that_acts_is_learned_only_word_for_word(line: str) -> None:
    assert [" ".join(part.pattern) for part in parts_of(line, "/work/app")] == [line]
