"""Signs a job's commits with the person's own git.

A signed commit is another commit. The ref ``became/OLD`` of the job names the new one, so the work is done once, and
later stages can be put on top of it.
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from pathlib import Path

import trio

from node.jobs.branch.branch import JobBranch
from node.jobs.delivery.remote import RemoteGit
from node.tasks.apply.objects import DURABLE

BECAME = "became/"
_PROGRAM = re.compile(r"gpg\.(.*\.)?(program|defaultkeycommand)", re.DOTALL)


def with_ssh_key(key_file: Path, socket: Path, command: str) -> str:
    """Write a command line that has an ssh agent with the key at ``socket`` while a command runs; blocks."""
    if os.path.isfile(key_file):
        script = f"ssh-add -- {shlex.quote(str(key_file))} && {command}"
        return shlex.join(["ssh-agent", "-a", str(socket), "sh", "-c", script])
    # Only the person's own agent has the key, as with `key::...` or a password manager.
    cleanup = 'end() { rm -f "$0"; }; trap end EXIT; trap exit HUP INT TERM'
    return shlex.join(["sh", "-c", f'{cleanup}; ln -sf "$SSH_AUTH_SOCK" "$0" && {command}', str(socket)])


class Signer:
    """Writes the commits of one job anew."""

    def __init__(self, job_branch: JobBranch) -> None:
        self._job_branch, self._top = job_branch, Path(job_branch.base.top)
        self._git = RemoteGit(job_branch.context.environment)
        self._agent = job_branch.context.folder.with_name("run") / "sign.sock"

    async def is_wanted(self) -> bool:
        """Tell whether the person's git signs commits."""
        return await self._setting("--type=bool", "--default=false", "commit.gpgsign") == "true"

    async def with_key(self, command: str) -> str:
        """Write a command line that asks for the key's passphrase, and lets the node sign during another command."""
        key = await self._setting("--type=path", "--default=", "user.signingkey")
        if await self._setting("--default=", "gpg.format") != "ssh":
            return f"{shlex.join(['gpg', *['-u', key] * bool(key), '-s', '-o', '/dev/null', '/dev/null'])} && {command}"
        return await trio.to_thread.run_sync(with_ssh_key, self._top / key.removesuffix(".pub"), self._agent, command)

    async def newest(self, commit: str) -> str:
        """Return the commit that one has become, or itself."""
        successors = await self._job_branch.refs.own(BECAME)
        for _ in successors:
            commit = successors.get(BECAME + commit, commit)
        return commit

    async def rewrite(self, head: str, known: Sequence[str], *, signs: bool) -> str:
        """Put the commits of a head that the ``known`` ones lack on their parents' successors; returns the new head.

        Raises:
            GitFailed, Refused: Git cannot sign, or the repository's configuration names the program for it.
        """
        if signs:
            await self._git.refuse_local_settings(self._top, _PROGRAM)
        env = {"GPG_TTY": ""}  # The node's own may be the terminal in which it was started long ago.
        if await trio.Path(self._agent).exists():
            env["SSH_AUTH_SOCK"] = str(self._agent)
        refs = self._job_branch.refs
        async with self._job_branch.open_objects() as objects:
            rows = await objects.run("rev-list", "--reverse", "--topo-order", "--parents", head, "--not", *known)
            for commit, *parents in map(str.split, rows.decode().splitlines()):
                if await self.newest(commit) != commit:
                    continue
                old = await objects.read_commit(commit)
                words = ["commit-tree", "-S" if signs else "--no-gpg-sign", old.tree]
                for parent in parents:
                    words += ["-p", await self.newest(parent)]
                new = await self._git.run(
                    words, cwd=self._top, env=env | old.signature.variables(), config=DURABLE, feed=old.message.encode()
                )
                await refs.change([f"update {refs.prefix}{BECAME}{commit} {new.decode().strip()}"])
        return await self.newest(head)

    async def _setting(self, *words: str) -> str:
        return os.fsdecode(await self._git.run(["config", *words], cwd=self._top)).strip()
