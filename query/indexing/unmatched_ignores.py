"""Finds the lines of a commit's ``.queryignore`` files that match no file, with the lines that would."""

from __future__ import annotations

import os
import re
import time
import unicodedata
from collections.abc import Iterator, Mapping, Sequence

from query.indexing.git_source import BlobReader, Entry
from query.indexing.ignore_warnings import IGNORE_FILE, is_misnamed, lines_digest, store_findings, work_tree_files
from query.indexing.project_files import ProjectFiles
from query.indexing.selection import rule_texts

CHECK_CPU_S_MAX = 5.0
"""Processor seconds for the check; the lines after them are reported as not checked."""
FOLDERS_MAX = 5_000
"""Folders of the work tree in which an ignore file that is not committed is looked for, those nearest to the top first.
"""
FILES_MAX = 100
"""Ignore files that are compared with the work tree, and findings that are stored."""


def check_ignores(
    files: ProjectFiles, repository: str, entries: Sequence[Entry], rules: Mapping[str, str], blobs: BlobReader
) -> None:
    """Check the ignore files of a commit and of the work tree, and store the result for
    :mod:`query.indexing.ignore_warnings`.
    """
    paths = [entry.path for entry in entries]
    texts = {
        path: text or ""
        for path, text in rule_texts(
            {path: one for path, one in rules.items() if path.endswith(IGNORE_FILE)}, blobs
        ).items()
    }
    above = {path.rpartition("/")[0] for path in paths}
    folders = {
        "/".join(parts[:depth])
        for parts in (folder.split("/") for folder in above if ".." not in folder.split("/"))
        for depth in range(len(parts) + 1)
    }
    here = work_tree_files(
        repository,
        sorted((one for one in folders if one[:1] != "/"), key=lambda one: (one.count("/"), one))[:FOLDERS_MAX],
    )
    digests = {path: lines_digest(texts.get(path, "")) for path in here[:FILES_MAX]}
    findings = [
        f"{path} excludes nothing: name it {IGNORE_FILE}, commit it, and index again"
        for path in paths
        if "gnore" in path.lower() and is_misnamed(os.path.basename(path)) and path not in digests
    ]
    store_findings(files, repository, digests, [*findings, *unmatched_lines(texts, paths)][:FILES_MAX])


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
