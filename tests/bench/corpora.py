"""Real projects as cached git repositories, from the ``corpora`` entries of a question file.

Downloads go through pip, npm, cargo and git as they are configured. Pip runs the build backend of an sdist to read its
metadata, so use only question files that you trust.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable
from pathlib import Path

_TIMEOUT_SECONDS = 600
_DATE = "2020-01-01T00:00:00Z"
"""Date of every commit, so that the same files give the same commit id."""


class CorpusError(Exception):
    """A corpus entry is malformed, or its project cannot be downloaded."""


def repository(name: str, source: str, cache: Path) -> Path:
    """Return the git repository ``cache / name``, downloading the project unless that folder exists.

    Args:
        name: Key of the entry.
        source: ``PyPI sdist NAME==VERSION``, ``npm package NAME@VERSION``, ``crate NAME@VERSION`` or
            ``git OWNER/NAME@COMMIT``, which names a repository on GitHub and a full commit id.
        cache: Folder of the repositories. A failed download leaves nothing in it.

    Raises:
        CorpusError: The entry is malformed, a tool is missing or the download failed.
    """
    if not re.fullmatch(r"\w[\w.-]*", name):
        raise CorpusError(f"{name!r} is not a folder name")
    target = cache.resolve() / name
    if target.is_dir():
        return target
    for pattern, download in _SOURCES.items():
        if found := re.fullmatch(pattern, source):
            cache.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=target.parent, prefix=".download-") as work:
                tree = download(found[1], found[2], Path(work))
                _commit(tree, source)
                tree.rename(target)
            return target
    raise CorpusError(f"{source!r} is not a pinned PyPI sdist, npm package, crate or git commit")


def _sdist(name: str, version: str, work: Path) -> Path:
    pip = ["pip"] if shutil.which("pip") else [sys.executable, "-m", "pip"]
    _run(work, *pip, "download", "--no-deps", "--no-binary", name, f"{name}=={version}")
    return _unpack(work)


def _npm(name: str, version: str, work: Path) -> Path:
    _run(work, "npm", "pack", "--ignore-scripts", f"{name}@{version}")
    return _unpack(work)


def _crate(name: str, version: str, work: Path) -> Path:
    (work / "lib.rs").touch()
    (work / "Cargo.toml").write_text(
        '[workspace]\n[package]\nname = "corpus-download"\nversion = "0.0.0"\n[lib]\npath = "lib.rs"\n'
        f'[dependencies]\n{name} = {{ version = "={version}", default-features = false }}\n'
    )
    packages = json.loads(_run(work, "cargo", "metadata", "--format-version", "1"))["packages"]
    manifest = next(
        package["manifest_path"] for package in packages if (package["name"], package["version"]) == (name, version)
    )
    shutil.copytree(Path(manifest).parent, work / "tree", ignore=shutil.ignore_patterns(".cargo-ok"))
    return work / "tree"


def _git(name: str, commit: str, work: Path) -> Path:
    tree = work / "tree"
    _run(work, "git", "init", "tree")
    _run(tree, "git", "fetch", "--depth", "1", f"https://github.com/{name}", commit)
    _run(tree, "git", "-c", "core.autocrlf=false", "checkout", "FETCH_HEAD")
    shutil.rmtree(tree / ".git")
    return tree


_SOURCES: dict[str, Callable[[str, str, Path], Path]] = {
    r"PyPI sdist (\w[\w.-]*)==(\d[\w.+-]*)": _sdist,
    r"npm package ((?:@[\w.-]+/)?\w[\w.-]*)@(\d[\w.+-]*)": _npm,
    r"crate (\w[\w-]*)@(\d[\w.+-]*)": _crate,
    r"git (\w[\w-]*/\w[\w.-]*)@([0-9a-f]{40})": _git,
}


def _unpack(work: Path) -> Path:
    """Unpack the only archive in ``work`` and return its top folder."""
    try:
        (path,) = work.glob("*gz")
        with tarfile.open(path) as archive:
            archive.extractall(work / "unpacked", filter="data")
        (tree,) = (work / "unpacked").iterdir()
    except (tarfile.TarError, ValueError) as error:
        raise CorpusError(f"the download is not a tar archive of one folder: {error}") from error
    return tree


def _commit(tree: Path, message: str) -> None:
    """Make ``tree`` a repository with one commit of all its files, whatever the user's git settings are."""
    env = {
        "PATH": os.environ["PATH"],
        "GIT_CONFIG_NOSYSTEM": "1",
        "GIT_AUTHOR_DATE": _DATE,
        "GIT_COMMITTER_DATE": _DATE,
    }
    _run(tree, "git", "init", "--initial-branch", "main", env=env)
    _run(tree, "git", "add", "--all", "--force", env=env)
    _run(
        tree,
        "git",
        "-c",
        "user.name=Corpus",
        "-c",
        "user.email=corpus@example.invalid",
        "commit",
        "-qm",
        message,
        env=env,
    )


def _run(folder: Path, *command: str, env: dict[str, str] | None = None) -> bytes:
    try:
        done = subprocess.run(
            command,
            cwd=folder,
            env=env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_TIMEOUT_SECONDS,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise CorpusError(f"cannot run {command[0]}: {error}") from error
    if done.returncode:
        raise CorpusError(f"{' '.join(command)} failed: {done.stderr.decode(errors='replace').strip()[-500:]}")
    return done.stdout
