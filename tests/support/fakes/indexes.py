"""Small repositories to index, and views of what an index file holds."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

from query.indexing.screen import screen_untrusted
from query.indexing.writer import IndexedFile, write_index
from query.search.index import Index, IndexMeta
from query.search.question import question_untrusted


def git(folder: Path, *words: str, stdin: bytes = b"") -> str:
    """Run git without the user's configuration."""
    command = [
        "git",
        "-c",
        "user.name=t",
        "-c",
        "user.email=t@example.test",
        "-c",
        "gc.auto=0",
        "-c",
        "maintenance.auto=false",
    ]
    environ = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
    return (
        subprocess.run([*command, *words], cwd=folder, env=environ, input=stdin, check=True, capture_output=True)
        .stdout.decode()
        .strip()
    )


def commit(folder: Path, files: Mapping[str, str | bytes | None]) -> str:
    """Commit files, to a new repository if there is none; None deletes a file."""
    if not (folder / ".git").exists():
        folder.mkdir(parents=True, exist_ok=True)
        git(folder, "init", "-q", "-b", "main", "--template=")
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).unlink(missing_ok=True)
        if content is not None:
            (folder / name).write_bytes(content.encode() if isinstance(content, str) else content)
    git(folder, "add", "-A", "-f")
    git(folder, "commit", "-q", "--allow-empty", "-m", "files")
    return git(folder, "rev-parse", "HEAD")


def search(path: str | Path, question: str) -> list[Any]:
    """Return the quotes that answer a question."""
    with closing(Index(Path(path))) as index:
        return list(index.search(question_untrusted(question, 20)))


def rows(path: str | Path) -> list[Any]:
    """Return all spans in the order of their ids, without the ids."""
    statement = (
        "SELECT path, sha, kind, heading, trail, b0, b1, l0, l1, sha256, prior, text FROM span JOIN blob ON blob.id = "
        "blob ORDER BY span.id"
    )
    with closing(Index(Path(path))) as index:
        return index.read(lambda connection: list(connection.execute(statement)))


def write_without_git(path: Path, project: str, texts: Mapping[str, str]) -> None:
    """Write an index of some files, as a host has it."""
    files = [
        IndexedFile(name, "a" * 40, text.encode(), screen_untrusted(name, text.encode()).spans, "utf-8", number)
        for number, (name, text) in enumerate(sorted(texts.items()), 1)
    ]
    write_index(path, IndexMeta(project, "c" * 40, os.devnull, 0), files)
