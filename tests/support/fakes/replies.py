"""Replies of an agent that are valid Markdown, but must be shown with all of their characters."""

COMMANDS_AND_FORMULAS = [
    "rm -f build/*.o dist/*.map",
    "find . -name *test* -o -name _x_",
    "ls **/a.py b/** src/**/c/**/d",
    "x**2 + y**2",
    "(a)**(b)**(c)",
    "2*3*4",
    "f(*args, **kwargs) in __init__",
    r"grep -E '^v1\.2\*' \\host",
    "handlers[name](event) or [a](b)",
    "now=`date`",
    "- old\n+ new",
    "# rm -rf build",
    "sort a \\\n> b",
    ">>> 1 + 1",
    ">= 3",
]
TABLE_WITH_PIPES = "| what | how |\n|---|---|\n| count | `ls | wc -l` |\n| find | grep 'a\\|b' |\n| sort | ls | sort |"
PIPES = ("ls | wc -l", "grep 'a\\|b'", "ls | sort")
