"""Damages the files of a full home, starts its node, and follows what that says."""

from __future__ import annotations

import os
import re
import shutil
from fnmatch import fnmatch
from pathlib import Path

from node.base.home.files import FILES, RENEW, STAY, STOP, DataFile
from tests.process.coordination import operate
from tests.process.nodes import until
from tests.process.troubles import follow
from tests.released.full_home import OPTIONS, FullHome
from tests.support.fakes.damage import USUAL_DAMAGE

WORK = "work that exists nowhere else"
NO_STATE = (
    "grants.db.version-",
    "hive.db.version-",
    "say.db.version-",
    "spend.db.version-",
    "tasks.db.version-",
    "run/",
    "log/",
    "carry/",
    "put/",
    "tasks/",
    "repos/",
    "results/",
    "jobs/",
    "checkouts/",
    "undo/",
    "index-private/",
)
"""A migration's copy, and folders of locks, logs, the user's own files, caches, and files of one task or index."""


def declared(name: str) -> DataFile | None:
    return next((file for pattern, file in FILES.items() if fnmatch(name, pattern)), None)


class DamagedHome:
    """The stopped home, which each check first puts back. Its work trees have uncommitted work."""

    def __init__(self, home: FullHome) -> None:
        self._home, self._node, self._folder = home, home.laptop, home.laptop.home
        for node in (home.mini, home.laptop):
            node.end()
        self._trees = [
            *self._folder.glob("tasks/*/tree"),
            *(path.parent for path in home.network.folder.glob("laptop-worktrees/**/.git")),
        ]
        assert len(self._trees) > 1
        for tree in self._trees:
            (tree / "mine.txt").write_text(f"{WORK} {tree}")
        self._saved = {name: (self._folder / name).read_bytes() for name in self._names()}

    def _names(self) -> list[str]:
        """List the files, but for those in work trees and repositories."""
        found = (
            str(path.relative_to(self._folder))
            for path in self._folder.rglob("*")
            if path.is_file() and not path.is_symlink()
        )
        return sorted(
            name
            for name in found
            if not re.match(r"(repos|results|jobs|checkouts|undo|log)/|tasks/[^/]+/(?!log/)[^/]+/", name)
        )

    def _filled(self) -> list[str]:
        return [name for name, content in self._saved.items() if content and not name.endswith(("-wal", "-shm"))]

    def without_fate(self) -> list[str]:
        return [name for name in self._filled() if not name.startswith(NO_STATE) and declared(name) is None]

    def optional(self) -> list[str]:
        """List the files that stop no start."""
        return [
            name
            for name in self._filled()
            if name != "config.toml" and not ((file := declared(name)) and file.if_damaged is STOP)
        ]

    def check(self, names: list[str], damage: str) -> None:
        """Assert that the node starts or says how, that it says what is lost, that the damaged files are kept, and that
        no work is gone.
        """
        self._put_back()
        for name in names:
            USUAL_DAMAGE[damage](self._folder / name)
        spoiled = {name: (self._folder / name).read_bytes() for name in names}
        folders = len(list(self._folder.glob("tasks/*/sent")))
        node, is_refused = self._node, self._start(names[0])
        try:
            warnings = operate(node, "status")["warnings"]
            for verb in ("tasks", "fleet", "job.list", "mail.list.sent", "access.list", "inbox"):
                operate(node, verb)
            for name in names:
                if (file := declared(name)) and file.if_damaged in (RENEW, STAY):
                    said = "".join(text for text in warnings if text.startswith(f"{file.name} was damaged"))
                    assert file.lost in said, (name, damage)
                    kept = Path(re.findall(r"days in (\S+)\. ", said)[0], Path(name).name)
                    assert kept.read_bytes() == spoiled[name], name
            assert is_refused or set(names) <= set(self.optional())
            if "tasks.db" in names:
                until(
                    "the clean-up has met the folders without a record",
                    lambda: len(list(self._folder.glob("tasks/*/sent"))) < folders,
                )
        finally:
            code = node.end()
        assert code == 0, (names, damage)
        left = {path.read_text() for path in (*self._home.network.folder.glob("laptop*/**/mine.txt"),)}
        assert [tree for tree in self._trees if f"{WORK} {tree}" not in left] == []

    def _start(self, name: str) -> bool:
        """Start the node, after following its hint if it refuses; returns whether it did."""
        node = self._node
        error = node.up(*OPTIONS, listen=self._home.address, wait=False).first_line().get("error")
        if error is not None:
            node.end(None)
            assert Path(name).name in error["message"], (name, error)
            assert FILES[name].lost in error["hint"]
            if name == "tasks.db":
                assert node.fault("doctor", "--accept-loss", code=5)["hint"].endswith(" down --terminals")
                node.run("down", "--terminals", "--yes")
            command = error["hint"].rpartition(": ")[2].replace(f" --home {self._folder}", "")
            follow({"mend": f"{command} --yes"}, f"{command} --yes", node)
            node.up(*OPTIONS, listen=self._home.address)
        return error is not None

    def _put_back(self) -> None:
        shutil.rmtree(self._folder / "damaged", ignore_errors=True)
        for name in set(self._names()) - self._saved.keys():
            if not name.startswith(("run/", "tasks/")):
                (self._folder / name).unlink()
        for name, content in self._saved.items():
            path = self._folder / name
            if path.parent.is_dir() and (not path.exists() or path.read_bytes() != content):
                with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
                    file.write(content)
