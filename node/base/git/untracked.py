"""Rules for sending untracked files: they are always listed, and need a yes if there are many or one looks like a
secret.
"""

from __future__ import annotations

import operator
import re
import shlex
from collections.abc import Awaitable, Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import accumulate

from mesh.base.errors import Refused
from mesh.base.known_secrets import is_home_secret, is_secret_name
from mesh.base.printable import escaped_exactly, first_few, size
from node.base.operations.questions import NO_ANSWERS, YES, Answers, Question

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
NAMED_MAX = 5
"""Number of secret-looking files that a refusal names; further ones are only counted."""
REMEMBERED_MAX = 100_000
"""Number of untracked files remembered as already listed. Above it, and after a restart, files are listed again."""

_SECRET_WORD = re.compile(r"(?i)(.*[-_.])?(secrets?|credentials?|passwords?|passwd|api[-_]?keys?|tokens?)([-_.].*)?")
_SOURCE_FILE = re.compile(r"(?i).*\.(py|go|rs|ts|tsx|js|jsx|java|c|h|cc|cpp|md|rst|css|html)")
_WEB_FILE = re.compile(r"(?i).*\.((css|js|mjs)(\.map)?|svg|png|jpe?g|gif|webp|avif|ico)(\.(gz|br|zst))?")
_SCRIPT_OF_SECRETS = re.compile(
    r"(?i)(.*[-_.])?(secrets?|credentials?|passwords|api[-_]?keys?)(\..*)?\.(m?js|ts|py)(\.map)?(\.(gz|br|zst))?"
)

FindReceived = Callable[[Collection[str]], Awaitable[set[str]]]
"""Returns those of some paths whose present content the receiver has got before."""


@dataclass(frozen=True, slots=True)
class UntrackedFile:
    """A file that git neither tracks nor ignores; ``cause`` says what it has of a withheld file, if anything."""

    path: str
    size_bytes: int
    cause: str = ""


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


def check_untracked(
    files: tuple[UntrackedFile, ...], local: tuple[UntrackedFile, ...] = (), answers: Answers = NO_ANSWERS
) -> None:
    """Refuse to send untracked files that need a yes from the user.

    Args:
        files: All files that are neither tracked nor ignored.
        local: Tracked files whose content on disk git does not record; only their names are checked.
        answers: The caller's answers.

    Raises:
        Refused: Reason ``untracked``; the message names the files or counts them. ``--yes`` sends them.
    """
    total = sum(file.size_bytes for file in files)
    ignore, otherwise = (
        "add files that must not be sent to .gitignore",
        "send everything with --yes, or run without the tree: --no-tree",
    )
    hint = f"{ignore}, {otherwise}"
    untracked, tracked = ([one.path for one in kind if one.cause or looks_secret(one.path)] for kind in (files, local))
    if secret := untracked + tracked:
        causes = {file.path: f" ({file.cause})" for file in files if file.cause and not looks_secret(file.path)}
        names = first_few([path + causes.get(path, "") for path in secret], NAMED_MAX, escaped_exactly)
        if tracked:
            untrack = escaped_exactly(
                shlex.join(["git", "rm", "--cached", "--sparse", "--", *(f":/{path}" for path in tracked[:NAMED_MAX])])
            )
            hint = (
                f".gitignore does not hold for tracked files; to keep them here, run `{untrack}` and add them to "
                f".gitignore; else {otherwise}"
            )
        message = f"local files that look like secrets would be sent: {names}"
        _confirm(answers, message, hint, ["secret", *secret], () if tracked else secret)
    if len(files) > UNTRACKED_FILES_MAX or total > UNTRACKED_BYTES_MAX:
        by_size = sorted(files, key=lambda file: -file.size_bytes)
        totals = accumulate((file.size_bytes for file in by_size), operator.sub, initial=total)
        _confirm(
            answers,
            f"{len(files)} untracked files ({size(total)}B) would be sent; "
            f"the largest is {escaped_exactly(by_size[0].path)}",
            hint,
            ["all", *(file.path for file in files)],
            (file.path for file, rest in zip(by_size, totals, strict=False) if rest > UNTRACKED_BYTES_MAX),
        )


def _confirm(answers: Answers, message: str, hint: str, about: list[str], declined: Iterable[str]) -> None:
    question = Question(message, "Send it?", reason="untracked", hint=hint, about=about)
    if answers.require(question).choice != YES:
        raise Declined(question, declined)


async def check_new_untracked(
    files: tuple[UntrackedFile, ...],
    local: tuple[UntrackedFile, ...],
    find_received: FindReceived | None,
    answers: Answers = NO_ANSWERS,
) -> None:
    """Do as :func:`check_untracked`, without the files that the receiver has already."""
    with suppress(Refused):
        return check_untracked(files, local)
    # Only now, because comparing contents takes time.
    known = await find_received([file.path for file in (*files, *local)]) if find_received else set()
    new_files, new_local = (tuple(file for file in kind if file.path not in known) for kind in (files, local))
    return check_untracked(new_files, new_local, answers)
