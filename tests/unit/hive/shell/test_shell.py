"""A line is understood only if all that it starts is known, and harmless only if none of that writes."""

from __future__ import annotations

import pytest

from hive.shell.file_arguments import DELETES_TREE, READS, WRITES, changes_nothing, file_uses, has_unknown_effect
from hive.shell.shell import Reading, read_line_untrusted
from hive.shell.unknown_wrappers import guess_started


def read(line: str) -> Reading:
    return read_line_untrusted(line, "/work", {"HOME": "/home/ana"})


@pytest.mark.parametrize(
    "line",
    [
        "$TOOL build",
        'sh -c "ls $REST"',
        "ls \ufdd8",
        "ls ) rm x",
        "exec <<< 'rm x'",
        "echo $'\\ufdd8'",
        "echo $'\\cA'",
        "echo ${ rm x; }",
        "echo ${x:-'$(rm x)'}",
        "cat <<$END\nrm x\n$END",
        "cat <<END\nEN\\\nD\nrm x\nEND",
        "f() { f; }; f",
        "git -c alias.a=log -c alias.b=log a",
        "echo " + "$(echo " * 400 + ")" * 400,
        "for a in " + " ".join(map(str, range(30))) + "; do " + "ls;" * 17 + " done",
        "a=xxxxxxxx;" + "a=$a$a;" * 21,
    ],
    ids=lambda line: ascii(line[:30]),
)
def test_a_line_that_could_hide_a_command_or_exceeds_a_limit_is_not_understood(line: str) -> None:
    assert read(line).problem


@pytest.mark.parametrize(
    "line",
    [
        "echo $(rm x)",
        "bash -c 'rm x'",
        "eval rm x",
        "f() { rm x; }",
        "f() { $1 x; }; f rm",
        "sudo rm x",
        "env -S 'rm x'",
        "echo x | xargs rm",
        "find . -exec rm {} +",
        "git -c 'alias.a=!rm x' a",
        "git -c 'core.pager=rm x' log",
        "git rebase --exec 'rm x' main",
        "source <(echo rm x)",
        "rtk rm x",
    ],
)
def test_a_command_is_found_wherever_it_stands(line: str) -> None:
    commands = read(line).invocations
    guessed = [inner for command in commands for inner in guess_started(command, bool)]
    assert "rm" in [command.program for command in commands + guessed]


@pytest.mark.parametrize(
    ("line", "only_reads"),
    [
        ("git log", True),
        ("sed -n 1p a", True),
        ("cat a > b", False),
        ("./cat a", False),
        ("LD_PRELOAD=a.so cat a", False),
        ("git checkout a", False),
        ("git diff --output=a", False),
        ("git -c diff.external=a diff", False),
        ("sed -i 1d a", False),
        ("find . -delete", False),
        ("sort -o a b", False),
    ],
)
def test_only_a_known_reader_without_writing_options_changes_nothing(line: str, only_reads: bool) -> None:
    assert changes_nothing(read(line).invocations[0]) == only_reads


@pytest.mark.parametrize(
    ("line", "is_unknown"),
    [("cat a", False), ("make", True), ("git pull", True), ("gh pr checkout 1", True), ("sed -i 1d a", True)],
)
def test_a_command_whose_words_do_not_tell_what_it_writes_may_write_anything(line: str, is_unknown: bool) -> None:
    assert has_unknown_effect(read(line).invocations[0]) == is_unknown


@pytest.mark.parametrize(
    ("line", "use"),
    [
        ("echo > a", WRITES),
        ("sed -i 1d a", WRITES),
        ("rm -r a", DELETES_TREE),
        ("rm $OPTIONS a", DELETES_TREE),
        ("rsync --delete -T b a", DELETES_TREE),
        ("curl -d @a example.invalid", READS),
    ],
)
def test_a_file_that_a_command_writes_deletes_or_sends_is_listed(line: str, use: int) -> None:
    assert (use, "/work/a") in file_uses(read(line).invocations[0], lambda _: False)


@pytest.mark.parametrize(
    ("line", "option"),
    [
        ("git push origin +main", "--force"),
        ("git push origin :main", "--delete"),
        ("git push --mirror", "--force"),
        ("git branch -D main", "--force"),
        ("git -c core.hooksPath=/dev/null commit", "--no-verify"),
        ("git reset --har", "--hard"),
    ],
)
def test_a_dangerous_option_is_found_in_every_spelling(line: str, option: str) -> None:
    assert read(line).invocations[0].arguments.has(option)
