"""Finds the lines of ``.queryignore`` files that match no file, with the lines that would."""

from __future__ import annotations

import os
import re
import time
import unicodedata
from collections.abc import Iterator, Mapping, Sequence

from query.indexing.ignore_warnings import IGNORE_FILE, is_misnamed
from query.indexing.project_files import ProjectFiles, write_json
from query.indexing.uncommitted_ignores import UncommittedIgnores

CHECK_CPU_S_MAX = 5.0
"""Processor seconds for the check; the lines after them are reported as not checked."""
FINDINGS_MAX = 100
"""Findings that are stored."""


def check_ignores(files: ProjectFiles, repository: str, paths: Sequence[str], ignores: UncommittedIgnores) -> None:
    """Check the ignore files of a commit and of the work tree, and store the result for
    :mod:`query.indexing.ignore_warnings`.
    """
    texts = {path: text or "" for path, text in {**ignores.committed, **ignores.texts}.items()}
    findings = [
        f"{path} excludes nothing: name it {IGNORE_FILE}, and index again"
        for path in paths
        if "gnore" in path.lower() and is_misnamed(os.path.basename(path)) and path not in ignores.digests
    ]
    fields = {
        "repository": repository,
        "digests": ignores.digests,
        "uncommitted": ignores.stored(),
        "findings": [*findings, *unmatched_lines(texts, paths)][:FINDINGS_MAX],
    }
    write_json(files.ignores, fields, durable=bool(ignores.texts))


def unmatched_lines(texts: Mapping[str, str], paths: Sequence[str]) -> Iterator[str]:
    """Yield a sentence for each line that excludes none of some files, given the text of each ignore file
    by its path.
    """
    end_s = time.process_time() + CHECK_CPU_S_MAX
    for file, text in texts.items():
        folder = file.removesuffix(IGNORE_FILE)
        below = _Files(
            [unicodedata.normalize("NFC", path.removeprefix(folder)) for path in paths if path.startswith(folder)],
            end_s,
        )
        for number, line in enumerate(map(str.strip, text.replace("\ufeff", "").splitlines()), 1):
            try:
                if not line or line[0] in "#!" or below.match(line):
                    continue
                meant = [one for one in _meant(line, folder) if below.match(one)]
            except TimeoutError:
                yield f"{file} was not checked from line {number} on, because that takes too long"
                return
            yield f"{file}, line {number}: `{line[:100]}` matches no file" + (
                f"; write {' and '.join(f'`{one}`' for one in meant)}" if meant else ""
            )


class _Files:
    def __init__(self, paths: list[str], end_s: float) -> None:
        self._paths, self._end_s = [(path.lower(), path) for path in paths], end_s

    def match(self, line: str) -> bool:
        from query.indexing.ignore_files import parse_ignore_line  # Only a repository with an ignore file needs it.

        if (pattern := parse_ignore_line(line)) is None:
            return False
        # Most paths lack the longest literal text of a line, which is much faster to see.
        literal = max(re.split(r"[^a-z0-9_-]", re.sub(r"\[.*\]", "*", line.lower())), key=len)
        for folded, path in self._paths:
            if literal in folded:
                if time.process_time() > self._end_s:
                    raise TimeoutError
                if pattern.matches(tuple(path.split("/"))):
                    return True
        return False


def _meant(line: str, folder: str) -> list[str]:
    """Read a line as people write it elsewhere: with a comment, quotes, a bullet, braces or commas, or from the top of
    the repository.
    """
    line = re.sub(r"^[-*] +", "", re.split(r"\s(?:#|//)", line[:256])[0].strip())
    if found := re.search(r"\{([^{}]*)\}", line):
        pieces = [line[: found.start()] + one.strip() + line[found.end() :] for one in found[1].split(",")]
    else:
        pieces = [line, *re.split("[,;]", line), *([] if re.search("[\"',;]", line) else line.split())]
    bare = (piece.strip().strip("\"'`\u201c\u201d\u2018\u2019").removeprefix(folder) for piece in pieces[:16])
    return [piece for piece in dict.fromkeys(bare) if piece.strip("*/")]
