"""The branches of a delivery on the remote: fetched, merged, signed and pushed, never with force and without hooks.

A signed commit is another commit. The ref ``became/OLD`` of the job names the new one, so the work is done once, and
later stages can be put on top of it.
"""

from __future__ import annotations

import os
import re
import shlex
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

import trio

from hive.redaction.redact import redact_secrets
from mesh.base.errors import Refused
from mesh.base.printable import one_line
from node.base.git.command import GitFailed, last_line
from node.base.git.repository import find_repository
from node.jobs.branch.base import HEADS, named
from node.jobs.branch.branch import JobBranch
from node.jobs.branch.skipped_hooks import find_hooks
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.remote import RemoteGit
from node.jobs.delivery.transports import read_token
from node.jobs.state.stack import Site
from node.tasks.apply.commits import is_ancestor
from node.tasks.apply.objects import DURABLE, Signature, conflict_paths, open_scratch

_SEEN, _OWN = "seen/", "own/"
"""Below the job's refs: the remote's branches, and the commits that the job made beside its own branch."""
_FETCHED = "refs/hivemesh-fetched/"
"""Where a fetch leaves a commit of the remote in the clone, until the store has it."""

BECAME = "became/"
_PROGRAM = re.compile(r"gpg\.(.*\.)?(program|defaultkeycommand)", re.DOTALL)


class Branches:
    """Git between a job's repository and its site; commits that it brings or makes are kept under the job's refs."""

    def __init__(self, job_branch: JobBranch, site: Site, settings: ForgeSettings) -> None:
        self._job_branch, self._site, self._settings = job_branch, site, settings
        self._top = Path(job_branch.base.top)
        self._git = RemoteGit(job_branch.context.environment)
        self.signer = Signer(job_branch)

    async def fetch(self, branch: str, source: str = "") -> str:
        """Fetch a branch, or a ref that stands for it, and return its commit; empty if the remote has none such."""
        refs, git = self._job_branch.refs, self._job_branch.context.own_git
        ref = f"{_FETCHED}{self._job_branch.job}/{branch}"
        try:
            await self._run(
                "fetch",
                "--no-tags",
                "--no-prune",
                "--no-write-fetch-head",
                "--recurse-submodules=no",
                "--refmap=",
                "--",
                self._site.remote,
                f"+{source or HEADS + branch}:{ref}",
            )
        except GitFailed as failed:
            if "couldn't find remote ref" in failed.text:
                return ""
            raise self._refusal(f"fetch {branch} from", failed) from None
        commit = (await git.run(["rev-parse", "--verify", ref], cwd=self._top)).decode().strip()
        try:
            await refs.change([f"update {refs.prefix}{name} {commit}" for name in (_SEEN + branch, f"keep/{commit}")])
        finally:
            await git.run(["update-ref", "--no-deref", "-d", ref], cwd=self._top)
        return commit

    async def must_run_hook(self) -> bool:
        """Tell whether only the person may push, since the repository has a ``pre-push`` hook.

        The node cannot run that hook: an agent may have written it, and it would have the node's rights.
        """
        return bool(await find_hooks(self._git, self._top, ["pre-push"]))

    async def push(self, commit: str, branch: str) -> None:
        """Move a branch forward to a commit; the remote refuses any other move."""
        await self._job_branch.refs.lend()
        try:
            await self._run(
                "push",
                "--no-follow-tags",
                "--recurse-submodules=no",
                "--",
                self._site.remote,
                f"{commit}:{HEADS}{branch}",
            )
        except GitFailed as failed:
            raise self._refusal(f"push {branch} to", failed) from None
        await self._job_branch.refs.change([f"update {self._job_branch.refs.prefix}{_SEEN}{branch} {commit}"])

    async def last_seen(self, branch: str) -> str:
        """Return the commit of a branch at its last fetch or push; empty without one."""
        return (await self._job_branch.refs.own(_SEEN + branch)).get(_SEEN + branch, "")

    async def mark_own(self, head: str, *known: str) -> None:
        """Record that the job has made the commits of a head which some others lack."""
        prefix = self._job_branch.refs.prefix + _OWN
        async with self._job_branch.open_objects() as objects:
            commits = (await objects.run("rev-list", head, "--not", *known)).decode().split()
        await self._job_branch.refs.change(f"update {prefix}{commit} {commit}" for commit in commits)

    async def others(self, head: str, *known: str) -> list[str]:
        """Describe the commits of a head that some others lack and the job did not make, whatever author they name."""
        refs = self._job_branch.refs
        own = {*(await refs.own(_OWN)).values(), *(await refs.own(BECAME)).values()}
        async with self._job_branch.open_objects() as objects:
            log = await objects.run("log", "-z", "--format=%H %an: %s", head, "--not", *known)
        rows = [row.partition(" ") for row in log.decode("utf-8", "replace").split("\0") if row]
        return [f"{commit[:12]} {one_line(words, 150)}" for commit, _, words in rows if commit not in own]

    async def conflicts(self, ours: str, theirs: str, since: str) -> list[str]:
        """List the files in which the changes of two commits since a third conflict."""
        async with self._job_branch.open_objects() as objects:
            trees = [(await objects.read_commit(one)).tree for one in (since, ours, theirs)]
            return conflict_paths((await objects.merge(*trees))[1])

    async def contains(self, tip: str, commit: str) -> bool:
        """Tell whether a commit is in the history of another."""
        await self._job_branch.refs.lend()
        return tip == commit or await is_ancestor(self._job_branch.context.own_git, self._top, commit, tip)

    async def fork_point(self, one: str, other: str) -> str:
        """Return the newest commit that two have in common."""
        await self._job_branch.refs.lend()
        return (await self._job_branch.context.own_git.run(["merge-base", one, other], cwd=self._top)).decode().strip()

    async def merge(self, ours: str, theirs: str, since: str, message: str) -> str:
        """Write a commit that adds to ours what theirs changed since a commit; empty if they conflict. The same
        arguments give the same commit.
        """
        base = self._job_branch.base
        async with self._job_branch.open_objects() as objects:
            commits = [await objects.read_commit(one) for one in (since, ours, theirs)]
            tree, conflicts = await objects.merge(*(one.tree for one in commits))
            if conflicts:
                return ""
            signature = Signature(base.user_name, base.user_email, max(one.signature.at_s for one in commits))
            commit = await objects.write_commit(tree, [ours, theirs], message, signature)
        await self.mark_own(commit, ours, theirs)
        return commit

    async def messages(self, old: str, new: str) -> str:
        """Return the messages of the commits that a push would publish."""
        async with self._job_branch.open_objects() as objects:
            return (
                (await objects.run("log", "--first-parent", "--reverse", "--format=%h %w(0,0,4)%B", new, f"^{old}"))
                .decode("utf-8", "replace")
                .strip()
            )

    async def rewritten(self, old: str, new: str) -> list[str]:
        """List the files that several commits change, so that a push publishes content which the diff of its ends
        lacks.
        """
        async with self._job_branch.open_objects() as objects:
            paths = os.fsdecode(
                await objects.run(
                    "log",
                    "--first-parent",
                    "--no-merges",
                    "--format=",
                    "--name-only",
                    "--no-renames",
                    "-z",
                    new,
                    f"^{old}",
                )
            ).split("\0")
        return [path for path, count in Counter(paths).items() if path and count > 1]

    async def check_storable(self, paths: list[str]) -> None:
        """Refuse files that only the user's own ``git add`` can convert, such as those of Git LFS or of an encrypting
        filter.
        """
        feed = os.fsencode("".join(f"{path}\0" for path in paths))
        fields = os.fsdecode(
            await self._job_branch.context.own_git.run(
                ["check-attr", "-z", "--stdin", "filter"], cwd=self._top, feed=feed
            )
        ).split("\0")
        if found := [
            path
            for path, value in zip(fields[0::3], fields[2::3], strict=False)
            if value not in ("unspecified", "unset")
        ]:
            raise Refused(
                f"files under a git filter cannot be pushed by a job: {named(found)}",
                reason="filter",
                hint=f"hivemesh job accept {self._job_branch.job[:12]}",
            )

    async def check_no_secrets(self, old: str, new: str) -> None:
        """Refuse commits that have something of a private file, in any version of a file or in a message."""
        job_branch = self._job_branch
        repository = await find_repository(job_branch.context.own_git, self._top)
        if repository is None:
            raise Refused(f"the repository of that job is no longer at {self._top}", reason="no_repository")
        async with job_branch.open_objects() as objects, open_scratch(job_branch.context) as scratch:
            secrets = await job_branch.load_secrets(repository, objects, scratch)
            leaks = await secrets.search(old, new, old)
        if found := [*sorted(leaks.paths), *(f"the message of {commit[:12]}" for commit in sorted(leaks.messages))]:
            raise Refused(
                f"not pushed, since this may contain a secret from a private file: {named(found)}",
                reason="private",
                hint=f"hivemesh job accept {job_branch.job[:12]}",
            )

    async def _run(self, *args: str) -> None:
        site, config, env, token = self._site, {}, {}, ""
        if (now := await self._git.locate(self._top, site.remote, site.branch, self._settings)) != site:
            hint = f"set it back, or if that is the same repository: hivemesh job pr watch {self._job_branch.job[:12]}"
            raise Refused(
                f"{site.remote} has a new address, {now.source if now.address == site.address else now.address}",
                reason="other_remote",
                hint=hint,
            )
        # Like the requests to its interface, past any proxy.
        if site.kind == "gitea" and (site.address if args[0] == "push" else site.source).startswith(
            ("http://", "https://")
        ):
            token = await read_token(self._settings.token_file)
            config = {
                f"http.{site.url}/.extraHeader": f"Authorization: token {token}",
                f"http.{site.url}/.followRedirects": "false",
                "credential.helper": "",  # After a refusal of the token, git would erase the person's stored password.
            }
            env = {"no_proxy": "*", "NO_PROXY": "*"}
        try:
            await self._git.run(list(args), cwd=self._top, config=config, env=env)
        except GitFailed as failed:
            raise GitFailed(failed.code, failed.text.replace(token, "[token]") if token else failed.text) from None

    def _refusal(self, act: str, failed: GitFailed) -> Refused:
        lines = failed.text.splitlines()
        rejected = next((line for line in lines if "rejected]" in line), "")
        remarks = (line.removeprefix("remote:").strip() for line in lines if line.startswith("remote:"))
        said = [line for line in remarks if line != "error:"]
        why = "; ".join(
            filter(None, (*said, rejected.rpartition(" -> ")[2].partition(" ")[2] or last_line(failed.text)))
        )
        message = f"git cannot {act} {self._site.remote}: {one_line(redact_secrets(why), 600)}"
        if rejected:
            return Refused(message, reason="rejected", hint="change that on the forge, or in your git configuration")
        return Refused(message, reason="git", hint="it must work without asking for a password")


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
