"""Rules for sending untracked files: they are always listed, and need a yes if they are many or large."""

from __future__ import annotations

import operator
import re
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import accumulate

from mesh.base.errors import Refused
from mesh.base.known_secrets import is_home_secret, is_secret_name
from mesh.base.printable import escaped_exactly, size
from node.base.operations.questions import NO_ANSWERS, YES, Answers, Question

AS_CHOSEN = "as you chose"
"""Reason for which a file stays here that its owner has declined."""
UNTRACKED_FILES_MAX = 50
"""Number of untracked files that are sent without asking. With more a terminal asks; without a terminal the task is
refused unless `--yes` is given.
"""
UNTRACKED_BYTES_MAX = 10_000_000
"""Total size of untracked files that are sent without asking. Above it a terminal asks; without a terminal the task is
refused unless `--yes` is given.
"""
UNTRACKED_LIMIT = 20_000
"""Number of untracked files in a tree above which the task is refused (`limit`), also with `--yes`."""
REMEMBERED_MAX = 100_000
"""Number of untracked files remembered as already listed. Above it, and after a restart, files are listed again."""
HALF_WRITTEN = re.compile(rb"(^|/)\.hivemesh-[0-9a-f]{16}-[0-9]+~\Z")
"""A temporary file of ``apply``. It is never sent, since no ignore rule or answer about its real name matches it."""

_SECRET_WORD = re.compile(r"(?i)(.*[-_.])?(secrets?|credentials?|passwords?|passwd|api[-_]?keys?|tokens?)([-_.].*)?")
_SOURCE_FILE = re.compile(r"(?i).*\.(py|go|rs|ts|tsx|js|jsx|java|c|h|cc|cpp|md|rst|css|html)")
_WEB_FILE = re.compile(r"(?i).*\.((css|js|mjs)(\.map)?|svg|png|jpe?g|gif|webp|avif|ico)(\.(gz|br|zst))?")
_SCRIPT_OF_SECRETS = re.compile(
    r"(?i)(.*[-_.])?(secrets?|credentials?|passwords|api[-_]?keys?)(\..*)?\.(m?js|ts|py)(\.map)?(\.(gz|br|zst))?"
)
_NOTEBOOK_FILTER = re.compile(r"(?i)nb[-_]?(strip|clean|convert|dev)|strip|jupyter")

FindReceived = Callable[[Collection[str]], Awaitable[set[str]]]
"""Returns those of some paths whose present content the receiver has got before."""


@dataclass(frozen=True, slots=True)
class UntrackedFile:
    """A file that git neither tracks nor ignores."""

    path: str
    size_bytes: int


@dataclass(frozen=True, slots=True)
class Uncommitted:
    """The files of a work tree whose content is in no commit.

    Attributes:
        unrecorded: Those that git would not store as they are on disk: decrypted files and hidden edits.
        list_edited: Lists the tracked files with changes.
        list_ignored: Lists the ignored files, and folders with a final slash.
    """

    untracked: list[str]
    unrecorded: list[str]
    list_edited: Callable[[], Awaitable[list[str]]]
    list_ignored: Callable[[], Awaitable[list[str]]]


@dataclass(frozen=True, slots=True)
class Choice:
    """A decision on such files.

    Attributes:
        withheld: The reason for each that stays here. In the place of a tracked one, its committed version goes.
        private: The names under which a yes to the private ones among the others is stored.
    """

    withheld: dict[str, str] = field(default_factory=dict)
    private: tuple[str, ...] = ()


class Declined(Refused):
    """A person has said no to untracked files; without ``paths``, the others need no yes."""

    def __init__(self, question: Question, paths: Iterable[str]) -> None:
        super().__init__(question.message, reason=question.reason, hint=question.hint)
        self.paths = list(paths)


class ReportedFiles:
    """Remembers which untracked files were listed to the user, so that each is listed before it first goes to a machine
    and not with every task.
    """

    def __init__(self) -> None:
        self._known: set[tuple[bytes, bytes | None, str]] = set()

    def report_new(
        self, worker: bytes, repository: bytes | None, files: Iterable[UntrackedFile]
    ) -> list[UntrackedFile]:
        """Return the files that were not listed yet, and mark them as listed.

        Args:
            worker: Machine that receives the files.
            repository: Repository that contains the files.
            files: Files that are sent now.
        """
        if len(self._known) > REMEMBERED_MAX:
            self._known.clear()
        found = [file for file in files if (worker, repository, file.path) not in self._known]
        self._known.update((worker, repository, file.path) for file in found)
        return found


def looks_secret(path: str) -> bool:
    """Return whether a file or a directory above it has a name that is typical for secrets."""
    if is_home_secret(path):
        return True
    name = path.rpartition("/")[2]
    if _SOURCE_FILE.fullmatch(name):
        return False
    if is_secret_name(name):
        return True
    if _WEB_FILE.fullmatch(name):
        return is_script_of_secrets(name)
    return bool(_SECRET_WORD.fullmatch(name))


def is_script_of_secrets(name: str) -> bool:
    """Return whether a script is named for the secrets in it, as ``secrets.js`` is, and not ``password_field.js``."""
    return bool(_SCRIPT_OF_SECRETS.fullmatch(name))


def may_encrypt(path: str, driver: str) -> bool:
    """Check whether a filter may keep a file secret. One such as nbstripout only drops the output of a notebook."""
    return not (path.endswith(".ipynb") and _NOTEBOOK_FILTER.search(driver))


def check_untracked(files: tuple[UntrackedFile, ...], answers: Answers = NO_ANSWERS) -> None:
    """Refuse to send many or large untracked files without a yes.

    Raises:
        Refused: Reason ``untracked``; the message counts the files. ``--yes`` sends them.
    """
    total = sum(file.size_bytes for file in files)
    if len(files) <= UNTRACKED_FILES_MAX and total <= UNTRACKED_BYTES_MAX:
        return
    by_size = sorted(files, key=lambda file: -file.size_bytes)
    question = Question(
        f"{len(files)} untracked files ({size(total)}B) would be sent; "
        f"the largest is {escaped_exactly(by_size[0].path)}",
        "Send it?",
        reason="untracked",
        hint="add files that must not be sent to .gitignore, send everything with --yes, or run without the tree: "
        "--no-tree",
        about=["all", *(file.path for file in files)],
    )
    if answers.require(question).choice != YES:
        totals = accumulate((file.size_bytes for file in by_size), operator.sub, initial=total)
        largest = (file.path for file, rest in zip(by_size, totals, strict=False) if rest > UNTRACKED_BYTES_MAX)
        raise Declined(question, largest)


async def check_new_untracked(
    files: tuple[UntrackedFile, ...], find_received: FindReceived | None, answers: Answers = NO_ANSWERS
) -> None:
    """Do as :func:`check_untracked`, without the files that the receiver has already."""
    with suppress(Refused):
        return check_untracked(files)
    # Only now, because comparing contents takes time.
    known = await find_received([file.path for file in files]) if find_received else set()
    return check_untracked(tuple(file for file in files if file.path not in known), answers)
