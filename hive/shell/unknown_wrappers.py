"""Guesses the commands that an unknown program starts, as ``rtk`` does in ``rtk git push``.

No list of wrappers is ever complete, so each tail of such a program's words may be a command. The tables here name the
words after which that is not so. A missing entry costs a needless question; a wrong one lets a command pass.
"""

from __future__ import annotations

from hive.shell.arguments import OPTIONS
from hive.shell.file_arguments import is_known_program
from hive.shell.invocation import DATABASE_CLIENTS, SHELLS, Invocation, joined
from hive.shell.wrappers import code_of, started_by

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

OWN_WORDS_MAX = 24
"""Words of a wrapper among which its command is looked for; after them, a command counts only behind ``--``."""


def _names(text: str) -> frozenset[str]:
    return frozenset(text.split())


_MENTIONS = _names(
    "echo printf print say cowsay figlet logger notify-send man tldr info help apropos whatis whereis where which type "
    "hash grep egrep fgrep zgrep rg rga ag ack ugrep ast-grep locate mdfind search query explain show list read view "
    "install uninstall add remove upgrade completion completions"
)
"""Programs and subcommands whose further words are printed, searched for, or names."""
_TOOLS = _names(
    "apt apt-get apt-cache dpkg dnf yum rpm apk pacman zypper brew port pip gem cargo go mvn mvnw gradle gradlew "
    "dotnet swift just task rake ninja pytest unittest jest vitest mocha playwright rspec phpunit tsc eslint prettier "
    "biome ruff black mypy shellcheck shfmt gcc clang code nano emacs open xdg-open systemctl journalctl service "
    "launchctl killall pidof ldd fd podman docker-compose terraform tofu hg svn jj claude codex gemini tmux bun deno "
    "local declare typeset readonly"
)
"""Common programs whose operands are no command on this machine, besides those that other tables know."""
_OFTEN_NAMES = _names("test node python ruby aws gcloud mysql env true false")
"""Programs whose names are also those of users, profiles and a wrapper's own subcommands."""
_BUILTINS = _names("eval source . exec trap alias cd set export")
"""Words that only a shell can run."""
_SUBCOMMANDS = ("shutdown", "halt")
"""Programs whose names many tools use for stopping themselves."""


def guess_started(outer: Invocation, is_program: Callable[[str], bool]) -> Iterator[Invocation]:
    """Yield each command that a program may start; ``is_program`` tells whether a path is an executable file."""
    if outer.wraps or not _may_wrap(outer):
        return
    words = outer.words
    positions = list(range(1, min(len(words), OWN_WORDS_MAX + 1)))
    if "--" in words[OWN_WORDS_MAX:-1]:
        positions.append(words.index("--", OWN_WORDS_MAX) + 1)
    script = code_of(outer)[1]
    for at in positions:
        if words[at] == script or not _may_be_program(words[at : at + 2], outer.folder, is_program):
            continue
        may_be_value = words[at - 1].startswith("-") and words[at - 1] != "--" and "=" not in words[at - 1]
        if may_be_value and at == len(words) - 1:  # as in `--language bash`
            return
        settings = [word for word in words[1:at] if "=" in word and word.partition("=")[0].isidentifier()]
        inner = Invocation(words[at:], outer.folder, outer.stdin, outer.assignments + settings)
        inner.wrapper, inner.globs = outer, outer.globs
        if inner.program != "install":
            yield inner
        if _owns_the_rest(inner, may_be_value):
            return


def _may_wrap(command: Invocation) -> bool:
    name = command.program
    if name in ("npm", "pnpm", "yarn"):  # with options in front of the verb, which hide it from the list of wrappers
        return "exec" in command.arguments.operands[:3]
    if name in (*SHELLS, "source", ".") or name.rstrip("0123456789.") in ("python", "node"):
        return code_of(command)[1] is not None
    if name in OPTIONS or name in DATABASE_CLIENTS or is_known_program(name):
        return False
    return name not in _MENTIONS and name not in _BUILTINS and name.rstrip("0123456789.") not in _TOOLS


def _may_be_program(words: list[str], folder: str, is_program: Callable[[str], bool]) -> bool:
    """Check a word, which comes with the next one if there is any."""
    word = words[0]
    name = word.rpartition("/")[2]
    if not name[:1].isalpha() or word[0] == "-" or word in _BUILTINS or any(mark in word for mark in " \n=*:"):
        return False
    if word in _SUBCOMMANDS:
        return words[-1] in ("now", "-h", "-r", "-P", "-p")
    return "/" not in word or word.startswith("./") or "bin/" in word or is_program(joined(folder, word))


def _owns_the_rest(inner: Invocation, may_be_value: bool) -> bool:
    """Check that the further words are arguments of a command, so that ``rtk git rm x`` starts no ``rm``."""
    if inner.program in _MENTIONS:
        return not (may_be_value and "--" in inner.words)
    if may_be_value or inner.program in _OFTEN_NAMES or inner.words[1:2] == ["--"]:
        return False
    return not _may_wrap(inner) or bool(started_by(Invocation(inner.words, inner.folder)))
