"""A job's line on a real repository, without a node, and steps that change it as an agent would."""

from __future__ import annotations

import os
import shutil
import subprocess
import time
from pathlib import Path
from types import SimpleNamespace

from node.base.git.command import Git
from node.base.peers.rights import RightSettings
from node.jobs.branch.base import take_base
from node.jobs.branch.branch import JobBranch
from node.jobs.state.actions import Inspect, Merge, MoveLine
from node.jobs.state.events import Done, Inspected, Merged
from node.migrations.refs import take_over_refs
from node.tasks.state.context import RefStores
from tests.support.fakes.trees import ENVIRON, git
from tests.unit.node.tasks.test_policy import member

JOB = "j" * 26
Files = dict[str, "str | bytes | Path | None"]
"""New contents by path; a Path is the target of a link, and None deletes."""


def make_context(folder: Path):
    """Make the part of a task context that lines use."""
    (folder / "tasks").mkdir(exist_ok=True)
    environ, agreed = {"PATH": os.environ["PATH"], "HOME": str(folder)}, set()

    async def agree(setup):
        agreed.add(setup)

    return SimpleNamespace(
        folder=folder / "tasks",
        undo_dir=folder / "undo",
        environment=environ,
        settings=SimpleNamespace(gate_dir=str(folder / "gate"), rules=(), agent_folders={}, rights=RightSettings()),
        directory=SimpleNamespace(me=member("laptop"), members=list),
        shell=SimpleNamespace(home=str(folder)),
        entropy=os.urandom,
        signing_key=SimpleNamespace(seed=bytes(32)),
        stores=RefStores(take_over=take_over_refs),
        times=SimpleNamespace(git_s=120),
        now_ms=lambda: int(time.time() * 1000),
        own_git=Git(environ, time_limit_s=120, trusted_home=True),
        isolated_git=Git(environ, time_limit_s=120, trusted_home=False),
        store=SimpleNamespace(
            has_agreed_setup=agreed.__contains__, agree_setup=agree, database=SimpleNamespace(read=lambda *_: None)
        ),
    )


class JobLine:
    """A line and its end."""

    def __init__(self, line: JobBranch) -> None:
        self.line, self.top, self.end = line, Path(line.base.top), line.base.commit

    @classmethod
    async def start(cls, top: Path, folder: Path, job: str = JOB, setup_yes: bool = False) -> JobLine:
        context = make_context(folder)
        return cls(JobBranch(context, job, (await take_base(context, job, top, yes=True, setup_yes=setup_yes)).base))

    def result(self, files: Files, on: str = "") -> str:
        """Write a commit that no ref reaches, as the result of a task."""
        script = b"commit refs/result\ncommitter Agent <agent@example.invalid> %d +0000\ndata 4\nwork\nfrom %s\n" % (
            time.time(),
            (on or self.end).encode(),
        )
        for path, content in files.items():
            if content is None:
                script += b"D %s\n" % os.fsencode(path)
            else:
                data = content if isinstance(content, bytes) else str(content).encode()
                script += b"M %s inline %s\ndata %d\n%s\n" % (
                    b"120000" if isinstance(content, Path) else b"100644",
                    os.fsencode(path),
                    len(data),
                    data,
                )
        script = script.replace(b"refs/result\n", b"refs/result\nmark :1\n", 1) + b"\nget-mark :1\nreset refs/result\n"
        done = subprocess.run(
            ["git", "-c", "core.hooksPath=/dev/null", "fast-import", "--quiet"],
            cwd=self.top,
            env=ENVIRON,
            input=script,
            capture_output=True,
            check=True,
        )
        return done.stdout.decode().strip()

    async def inspect(self, files: Files, **rights) -> Inspected:
        found = await self.line.perform(Inspect(id="i", old=self.end, new=self.result(files), **rights))
        assert isinstance(found, Inspected), found
        return found

    async def merge(self, files: Files, *, old: str = "", message: str = "A step", **more) -> Merged:
        found = await self.line.perform(
            Merge(id="m", onto=self.end, old=old or self.end, new=self.result(files, old), message=message, **more)
        )
        assert isinstance(found, Merged), found
        return found

    async def step(self, files: Files, message: str = "A step") -> str:
        """Merge a change and move the line to it."""
        commit = (await self.merge(files, message=message)).commit
        assert await self.line.perform(MoveLine(id="l", old=self.end, new=commit)) == Done(id="l")
        self.end = commit
        return commit

    def passes(self, commit: str, command: str) -> bool:
        """Tell whether a check passes on a fresh copy of a commit."""
        return self.run(commit, command).returncode == 0

    def run(self, commit: str, command: str) -> subprocess.CompletedProcess[str]:
        """Run a command on a fresh copy of a commit; ``stdout`` has both streams."""
        folder = self.top.with_name("checked")
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        git(self.top, "archive", "-o", str(folder.with_suffix(".tar")), commit)
        subprocess.run(["tar", "-xf", folder.with_suffix(".tar")], cwd=folder, check=True)
        return subprocess.run(
            ["sh", "-c", f"exec 2>&1; {command}"], cwd=folder, capture_output=True, text=True, check=False
        )
