"""Gate of a job's planner or reviewer: it runs only programs that read, and writes only its letters and temporary
files.

Its sandbox has no other programs, but a shell could still run a script of the tree, and that could write the verdict.
"""

from __future__ import annotations

import re

from hive.shell.file_arguments import WRITES
from hive.shell.invocation import SHELLS, Invocation
from hive.shell.placeholders import is_unknown
from node.hooks.gate.call import Call

PROGRAMS = (
    "cat",
    "head",
    "tail",
    "nl",
    "tac",
    "od",
    "cut",
    "diff",
    "cmp",
    "wc",
    "paste",
    "comm",
    "sort",
    "uniq",
    "tr",
    "sed",
    "grep",
    "egrep",
    "fgrep",
    "rg",
    "jq",
    "find",
    "ls",
    "stat",
    "du",
    "basename",
    "dirname",
    "realpath",
    "readlink",
    "sha256sum",
    "git",
    "echo",
    "printf",
    "test",
    "[",
    "true",
    "false",
    "pwd",
    "tee",
    "which",
    "uname",
    "seq",
    "rev",
    "fold",
    "column",
    "md5sum",
)
_BUILT_IN = ("", "cd", "type", ":", "read", "exit", "set", "apply_patch")
_WRAPPERS = (*SHELLS, "xargs", "timeout", "env", "command", "time")
_PLACES = ("", "/bin", "/usr/bin", "/reading")
_GIT = (
    "status",
    "log",
    "diff",
    "show",
    "blame",
    "grep",
    "rev-parse",
    "rev-list",
    "ls-files",
    "ls-tree",
    "cat-file",
    "describe",
    "shortlog",
    "merge-base",
)
_STARTS = (
    "--pre",
    "--hostname-bin",
    "--compress-program",
    "--open-files-in-pager",
    "--exec-path",
    "--config-env",
    "--git-dir",
    "--bare",
)
"""Options that start another program, or make git obey settings in the tree."""
_PLACE = r"(?:\d+|\$|/[^/\\\[\n]*/)"
_PRINTS = rf"(?: *+(?:{_PLACE}(?:,(?:{_PLACE}|\+\d+))?)? *p *(?:;|\Z))+"
"""A script of sed that only prints lines. A pattern has no backslash or bracket, which could hide its end."""
_DENIED = (
    "HiveMesh denied this call: this task only reads, and {}. "
    "Use cat, grep, find, ls, cut, jq, sed -n or git log, diff and show. {}"
)


def refusal(cwd: str, tool: str, tool_input: object, letters: list[str], *, can_run_code: bool = False) -> str:
    """Return the reason why an agent that only reads must not make a call, or an empty text; letters are given by their
    paths.
    """
    why = _objection(Call(cwd, tool, tool_input), letters)
    instead = "To run code or another program, use the tool run_code." if can_run_code else "No code can be run here."
    return why and _DENIED.format(why, instead)


def _objection(call: Call, letters: list[str]) -> str:
    if call.problem:
        return call.problem
    for command in call.commands:
        if not _only_reads(command):
            name = command.program
            is_known = name in (*PROGRAMS, *_WRAPPERS, *_BUILT_IN)
            return f"{name[:40]!r} " + ("may do more with these arguments" if is_known else "is not among its programs")
    for access in call.accesses:
        is_temporary = (
            access.real.startswith("/tmp/")
            and not access.real.startswith(f"{call.tree.top}/")
            and not access.real.startswith(f"{call.home}/")
        )
        if access.use >= WRITES and not (
            access.real in letters or is_temporary or access.real in ("/dev/stdout", "/dev/stderr")
        ):
            writable = " and ".join(dict.fromkeys("$HOME/" + path.rpartition("/")[2] for path in letters))
            return f"it can write only {writable or 'files in /tmp'}"
    return ""


def _starts_program(word: str) -> bool:
    """Return whether a word is one of these options, which may be abbreviated."""
    name = word.partition("=")[0]
    return (word.startswith(_STARTS) and not word.startswith("--pretty")) or (
        len(name) > 3 and any(option.startswith(name) for option in _STARTS)
    )


def _only_reads(command: Invocation) -> bool:
    words, name, given = command.words, command.program, command.arguments
    if words and (is_unknown(words[0]) or words[0].rpartition("/")[0] not in _PLACES):
        return False
    if any(map(_starts_program, words)) or (words and command.assignments):
        return False
    if name == "command" and words[1:2] in (["-v"], ["-V"]):
        return True
    if name in _WRAPPERS:
        # A shell must have its code in the call, where it was read, and not in a file.
        return command.wraps and (name not in SHELLS or words[1:2] in (["-c"], ["-lc"]))
    if name == "git":
        if "grep" in given.operands[:1] and any(word[:1] == "-" and "O" in word and word[:2] != "--" for word in words):
            return False
        return (
            "".join(given.operands[:1]) in _GIT
            and "-c" not in given.global_options
            and not any(word.startswith(("-O", "--output")) for word in words)
        )
    if name == "sed":
        return list(given.options) == ["-n"] and re.fullmatch(_PRINTS, "".join(given.operands[:1])) is not None
    if not words:
        return all(assignment.partition("=")[0].islower() for assignment in command.assignments)
    return name in PROGRAMS or name in _BUILT_IN
