"""One command: its words, options, files, output and the commands that it starts."""

from hive.shell.arguments import Arguments
from hive.shell.expansion import Expander
from hive.shell.file_arguments import MOVES, WRITES_TREE, file_uses
from hive.shell.invocation import Invocation
from hive.shell.outputs import output_of
from hive.shell.placeholders import NAME, TEXT, WORDS
from hive.shell.shell_syntax import Budget, parse_untrusted
from hive.shell.wrappers import started_by


def command(line):
    return Invocation(line.split(), "/shop")


def test_words_are_expanded_as_far_as_they_are_known():
    expander = Expander({"HOME": "/ana", "a": "b c"}, str, Budget())
    words = parse_untrusted('~/{d,e} "~" $a "$a" f$X "$X" ' + "{a,b}" * 9)[0].children[0].words
    assert list(map(expander.fields, words)) == [
        ["/ana/d", "/ana/e"],
        ["~"],
        ["b", "c"],
        ["b c"],
        ["f" + WORDS],
        [TEXT],
        [WORDS],
    ]


def test_an_options_value_is_neither_option_nor_operand():
    given = Arguments("git", ["-C", "push", "commit", "-am", "-n", "--", "-f"])
    assert (given.options, given.operands) == ({"--all": [], "--message": ["-n"]}, ["commit", "-f"])


def test_a_wrapper_hands_on_folder_and_variables():
    [inner] = started_by(command("env -C web A=1 make -C x"))
    assert (inner.words, inner.folder, inner.assignments) == (["make", "-C", "x"], "/shop/web", ["A=1"])


def test_a_move_into_a_folder_writes_only_the_new_name():
    assert file_uses(command("mv a/b /c"), lambda path: path == "/c") == [(MOVES, "/shop/a/b"), (WRITES_TREE, "/c/b")]


def test_output_that_could_be_an_option_is_unknown():
    lines = (
        "date +%s",
        "date +--force",
        "git branch --show-current",
        "git branch --format=-f",
        "git rev-parse --force",
    )
    assert [output_of(command(line)) for line in lines] == [NAME, TEXT, NAME, TEXT, TEXT]
