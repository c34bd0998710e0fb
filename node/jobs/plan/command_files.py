"""The files on which a command depends by name: its scripts, and those that its tools look for. Nothing is run."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from itertools import pairwise

from hive.shell.file_arguments import changes_nothing
from hive.shell.invocation import SHELLS, Invocation
from hive.shell.placeholders import is_unknown
from hive.shell.shell import read_line_untrusted
from node.jobs.plan.file_kinds import is_test, lists_dependencies

_TOP = "/tree"
_MAKE = ("GNUmakefile", "makefile", "Makefile")
_TOOLS = {
    "make": _MAKE,
    "gmake": _MAKE,
    "just": ("justfile", "Justfile", ".justfile"),
    "tox": ("tox.ini", "tox.toml"),
    "nox": ("noxfile.py",),
    "rake": ("rakefile", "Rakefile", "rakefile.rb", "Rakefile.rb"),
    "task": ("Taskfile.yml", "taskfile.yml", "Taskfile.yaml", "taskfile.yaml"),
}
"""Files that a tool looks for; one that is absent would win over, or stand in for, the one that is there."""
_SEARCH_UPWARDS = ("just", "tox", "rake", "task")
_FILE_OPTIONS = ("-f", "--file", "--makefile", "--justfile", "--noxfile", "--rakefile", "--taskfile", "-c", "--conf")
_SHELLS = (*SHELLS, "source", ".")
_INTERPRETERS = (
    "python",
    "pypy",
    "node",
    "deno",
    "bun",
    "tsx",
    "ts-node",
    "ruby",
    "perl",
    "php",
    "lua",
    "rscript",
    "pwsh",
    "bats",
)
_RUNNERS = (
    "pytest",
    "unittest",
    "tox",
    "nox",
    "mypy",
    "ruff",
    "flake8",
    "pylint",
    "coverage",
    "compileall",
    "py_compile",
    "doctest",
)
"""Modules for ``python -m`` that a file of the same name in the working folder would replace."""
_LINTERS = re.compile(
    r"mypy|ruff|flake8|pylint|pyright|black|isort|bandit|compileall|py_compile|eslint|prettier|tsc|rubocop|shellcheck"
    r"|gofmt|rustfmt|grep"
)
_TEST_RUNNERS = re.compile(r"py\.?test|unittest|jest|vitest|mocha|rspec|phpunit|test")
_SETTINGS_OPTION = re.compile(r"-[cfpr]|--.*(conf|rc|file|ini|plugin|project|require|setup|option|ignore|baseline).*")


@dataclass(slots=True)
class CommandFiles:
    """Paths in the tree that commands name, whether they exist or not.

    Attributes:
        scripts: Files that are run, by a shell or as a program.
        programs: Files that an interpreter is given.
        implied: Files that a tool looks for or is told to obey.
        words: All other arguments.
        examined: Those of them that a test runner or linter only judges.
    """

    scripts: set[str] = field(default_factory=set)
    programs: set[str] = field(default_factory=set)
    implied: set[str] = field(default_factory=set)
    words: set[str] = field(default_factory=set)
    examined: set[str] = field(default_factory=set)

    def obeyed(self, tracked: Collection[str]) -> set[str]:
        """Return the implied files, but not those of a tool that has none yet; a step may be the one that writes the
        first.
        """
        present = {posixpath.basename(path) for path in self.implied if path in tracked}
        unused = {name for names in _TOOLS.values() if present.isdisjoint(names) for name in names}
        return {path for path in self.implied if posixpath.basename(path) not in unused}


def command_files(commands: Iterable[str], folder: str = "") -> CommandFiles:
    """Find the paths that command lines name when they start in a folder of the tree."""
    found = CommandFiles()
    for command in commands:
        for one in _invocations(command, folder):
            name, arguments = one.program.rstrip("0123456789.") or one.program, one.words[1:]
            operands = [word for word in arguments if not word.startswith("-")]
            found.words |= _paths(
                one.folder, [*(word.rpartition("=")[2].partition("::")[0] for word in arguments), *one.reads]
            )
            found.examined |= _paths(one.folder, _examined(one.words))
            found.scripts |= _paths(one.folder, [word for word in one.words[:1] if "/" in word])
            if name in _SHELLS and not one.wraps:
                found.scripts |= _paths(one.folder, [word for word in operands if word != "pipefail"][:1] or one.reads)
            elif name in _INTERPRETERS and "-m" in arguments:
                modules = [word for word in _values(arguments, ("-m",)) if word in _RUNNERS]
                found.implied |= _paths(
                    one.folder,
                    (module + end for module in modules for end in (".py", ".pyc", "/__init__.py", "/__main__.py")),
                )
            elif name in _INTERPRETERS:
                found.programs |= _paths(
                    one.folder, [word for word in operands if "." in word][:1] or operands[:1] or one.reads
                )
            elif name in _TOOLS:
                found.implied |= _tool_files(name, one)
    return found


def find_pinned(commands: Iterable[str], verifiers: Iterable[str], folder: str, tracked: Collection[str]) -> set[str]:
    """List the paths that no step may change unless it is granted.

    Args:
        commands: The profile's commands and the set-up; a file that they name is pinned unless they only examine it.
        verifiers: A step's own commands, which also name the files that it is to write; only their scripts are pinned.
        folder: The folder in which the verifiers run.
        tracked: The files of the job's base.
    """
    gate, own = command_files(commands), command_files(verifiers, folder)
    named = (gate.words - gate.examined) | own.scripts | {path for path in own.programs if not is_test(path)}
    found = gate.scripts | gate.programs | gate.implied | own.obeyed(tracked) | {one for one in named if one in tracked}
    # Ordinary work changes manifests, and the control restores their parts that steer a check.
    return {path for path in found if path in gate.programs or not lists_dependencies(path)}


def _examined(words: list[str]) -> list[str]:
    """List the files that a linter or a test runner only judges, also behind ``python -m``, ``npx`` and the like.

    Any other program may obey its arguments. Of a runner's, only tests count, since the control restores those.
    """
    programs = [posixpath.basename(word) for word in words]
    for at, program in enumerate(programs):
        is_linter = bool(_LINTERS.fullmatch(program))
        is_started = at == 0 or programs[at - 1] in ("-m", "npx", "uvx", "run", "exec", "go")
        if is_started and (is_linter or _TEST_RUNNERS.fullmatch(program)):
            operands = (
                word.partition("::")[0]
                for before, word in pairwise(words[at:])
                if not word.startswith("-") and ("=" in before or not _SETTINGS_OPTION.fullmatch(before))
            )
            return [word for word in operands if is_linter or is_test(word)]
    return []


def only_reads(command: str) -> bool:
    """Return whether a command line runs nothing of the tree, as ``grep`` and ``test`` do."""
    reading = read_line_untrusted(command, _TOP, {})
    return not reading.problem and all(map(changes_nothing, reading.invocations))


def _invocations(command: str, folder: str) -> list[Invocation]:
    start = posixpath.normpath(posixpath.join(_TOP, folder))
    reading = read_line_untrusted(command, start, {}, top_of=lambda _: _TOP)
    if not reading.problem:
        return reading.invocations
    parts = (re.findall(r"[^\s'\"]+", part) for part in re.split(r"[;&|()`\n]", command))
    return [*reading.invocations, *(Invocation(words, start) for words in parts if words)]


def _tool_files(tool: str, one: Invocation) -> set[str]:
    arguments = one.words[1:]
    folder = posixpath.join(one.folder, *_values(arguments, ("-C", "--directory")))
    folders = [folder]
    while tool in _SEARCH_UPWARDS and folders[-1].startswith(f"{_TOP}/"):
        folders.append(posixpath.dirname(folders[-1]))
    return _paths(
        folder,
        [
            *_values(arguments, _FILE_OPTIONS),
            *(posixpath.join(above, name) for above in folders for name in _TOOLS[tool]),
        ],
    )


def _values(arguments: list[str], options: tuple[str, ...]) -> list[str]:
    apart = [value for option, value in pairwise(arguments) if option in options]
    joined = [word.partition("=")[2] for word in arguments if "=" in word and word.partition("=")[0] in options]
    return [*apart, *joined, *(word[2:] for word in arguments if len(word) > 2 and word[:2] in options)]


def _paths(folder: str, words: Iterable[str]) -> set[str]:
    whole = (posixpath.normpath(posixpath.join(folder, word)) for word in words)
    return {path[len(_TOP) + 1 :] for path in whole if path.startswith(f"{_TOP}/") and not is_unknown(path)}
