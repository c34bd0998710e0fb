"""Lists the results, output and terminals' copies whose requester is gone, and copies one into a folder.

Nothing is moved, so each keeps its term.
"""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Collection
from contextlib import aclosing, suppress
from functools import partial
from pathlib import Path

from trio.to_thread import run_sync

from hive.redaction.redact import redact
from mesh.base.clock import rfc3339
from mesh.base.errors import OurFault, Refused, Usage
from mesh.base.names import base32, unbase32
from mesh.base.ports import Incoming, Member
from mesh.base.printable import one_line, truncate
from node.base import replies
from node.base.features import Node
from node.base.git.bare import cut_history, make_bare
from node.base.git.join_files import join_files
from node.base.git.tree_check import is_git_name
from node.base.git.unpack import TAKE_CONFIG, count_tree, index_pack, read_chunks
from node.base.messages.extra_files import some_paths
from node.base.messages.unclaimed import LISTED_MAX, UNCLAIMED_MESSAGES, UnclaimedList, WantUnclaimed
from node.base.operations.call import Call
from node.base.peers.asking import ask, ask_all
from node.base.peers.channels import expected
from node.base.peers.purposes import PURPOSE_UNCLAIMED
from node.base.supervisor import Supervisor
from node.base.system.files import inner_place, opened_folder
from node.base.system.open_at import create_file, open_file
from node.tasks.feature import TASKS
from node.tasks.space.survey import find_task
from node.tasks.state.artifact_folder import ARTIFACTS, unpack_artifacts
from node.tasks.state.result import HEAD_BYTES_MAX, read_result_head_untrusted
from node.tasks.state.task import WORKED, Task
from node.tasks.worker.left_work import stored_result
from node.tasks.worker.uncollected import is_kept
from node.tasks.worker.workspace.output import find_output
from node.tasks.worker.workspace.send_files import FileSender, is_later
from node.tasks.worker.workspace.stable_folder import workspace_name
from node.tasks.worker.workspace.state import sent_paths
from node.terminals.host.changes import open_changes


def _undelivered_and_newest_first(entry: tuple[Task, str]) -> tuple[bool, int]:
    task, _ = entry
    return bool(task.fetched_ms) and not task.left, -task.created_ms


class UnclaimedWork:
    """Handles ``task list --unclaimed`` and ``apply --into``."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node = node
        self._tasks = node.get(TASKS)
        self._context = self._tasks.context

    async def listed(self, call: Call) -> replies.Unclaimed:
        """List that work on all of the person's machines; the machines in ``going`` count as gone."""
        request = WantUnclaimed(tuple(map(unbase32, call.texts("going", count_max=1024, bytes_max=1 << 15))))
        replica = self._node.replica

        async def ask_one(worker: Member) -> UnclaimedList:
            return await ask(
                self._node.channels, worker.node, PURPOSE_UNCLAIMED, UNCLAIMED_MESSAGES, request, UnclaimedList
            )

        workers = [member for member in replica.members() if member.is_in_fleet and "worker" in member.roles]
        answers = await ask_all(workers, ask_one, wait_s=PURPOSE_UNCLAIMED.serve_s)
        lists = [(replica.me, await self._here(request.going)), *answers.got]
        me = replica.me.node
        rows: list[replies.UnclaimedTask] = [
            {"task": base32(task), "node": base32(host.node), "name": host.name, "what": line, "here": host.node == me}
            for host, found in lists
            for task, line in zip(found.tasks, found.lines, strict=False)
        ]
        total = sum(found.total for _, found in lists)
        return {"tasks": rows, "total": total, "unheard": [missing.member.label for missing in answers.missing]}

    async def serve(self, incoming: Incoming) -> None:
        """Answer another machine's list."""
        request = expected(WantUnclaimed, UNCLAIMED_MESSAGES.decode_untrusted(incoming.request, bytes_max=1 << 15))
        await incoming.channel.send(UNCLAIMED_MESSAGES.encode(await self._here(request.going)))

    async def _here(self, going: Collection[bytes]) -> UnclaimedList:
        context = self._context
        folders = await run_sync(lambda: list(filter(stored_result, context.folder.iterdir())))
        with_result = [task for folder in folders if (task := find_task(context, str(folder)))]
        kinds = {task.key: (task, "output") for task in context.store.recent(0) if self._has_output(task)}
        # A delivered result may have been lost with its requester before anybody applied it.
        kinds |= {task.key: (task, "delivered result" if task.fetched_ms else "result") for task in with_result}
        kinds |= {task.key: (task, "unfinished run") for task in context.store.live(WORKED) if task.started_ms}
        kinds |= {task.key: (task, "terminal's copy") for task in context.store.terminals(WORKED) if task.spec.tree}
        lines = {}
        for task, kind in sorted(kinds.values(), key=_undelivered_and_newest_first):
            requester = context.directory.member(self._node.replica.members_now.current(task.key.requester))
            is_gone = requester is None or (requester.mine and (not requester.is_in or requester.node in going))
            is_gone |= context.me in going or not context.directory.me.is_in
            if is_gone and task.key.side == WORKED and task.key.requester != task.worker:
                command = redact(b" ".join(task.spec.argv)[:4096].decode(errors="replace"))
                started = str(rfc3339(task.created_ms))[:16].replace("T", " ")
                what = task.terminal.name if task.terminal else command
                whose = f"{kind} of {requester.name}" if requester else kind
                line = ", ".join(filter(None, (whose, task.state, task.spec.project, f"{started} UTC", what)))
                lines[task.key.task] = truncate(one_line(line, 160), 160)
        return UnclaimedList(tuple(lines)[:LISTED_MAX], tuple(lines.values())[:LISTED_MAX], len(lines))

    def _has_output(self, task: Task) -> bool:
        return bool(task.left and task.left.tree.largest) or is_kept(self._context.folder_of(task.key))

    async def copy(self, call: Call) -> replies.CopiedWork:
        """Write all that a task or terminal has here into a new folder."""
        task = self._tasks.task(call.text("task", bytes_max=128))
        target = Path(call.text("folder", bytes_max=4096))
        if task.key.side != WORKED:
            raise Usage("--into is for work that another machine requested here", hint="leave it out")
        if not task.final and task.terminal is None:
            raise Usage(f"that task has not ended yet: it is {task.state}", hint=f"hivemesh wait {task.text_id[:12]}")
        try:
            await run_sync(partial(target.mkdir, mode=0o700, parents=True))
            has_changes = False
            if (artifacts := self._context.folder_of(task.key) / ARTIFACTS).is_dir():
                await run_sync(unpack_artifacts, artifacts.parent)
                # First, since the result may have links.
                await run_sync(partial(shutil.copytree, artifacts, target, symlinks=True, dirs_exist_ok=True))
            if task.terminal is not None and task.spec.tree:
                with suppress(Refused):  # Without its sandbox, its files are still copied below.
                    async with open_changes(self._context, task) as (result, _):
                        has_changes = await self._check_out(task, result, target)
            elif stored_result(self._context.folder_of(task.key), task.inode):  # Else its tree is copied below.
                with self._context.opened(task) as at, os.fdopen(open_file(at, "result"), "rb") as file:
                    has_changes = await self._check_out(task, file.fileno(), target)
            later, left_out = await run_sync(self._copy_output, task, target)
        except FileExistsError:
            raise Usage(f"{target} exists", hint="name a new folder") from None
        except OSError as error:
            raise OurFault(f"the work was not all copied to {target}: {error.strerror}") from None
        if not os.listdir(target):
            os.rmdir(target)
            if later:
                raise Usage(
                    f"a later run has overwritten its output: {some_paths(later)}", hint="copy that run instead"
                )
            raise Usage("that task has no changes or output here", hint="for what was set aside: hivemesh undo")
        return {
            "task": task.text_id,
            "folder": str(target),
            "has_changes": has_changes,
            "later": later,
            "left_out": left_out,
        }

    async def _check_out(self, task: Task, result: int, target: Path) -> bool:
        """Make a folder a repository with a result and its artifacts; returns whether that has changes."""
        sent = task.spec.tree or ""
        head = read_result_head_untrusted(os.pread(result, HEAD_BYTES_MAX, 0), id_chars=len(sent) or 40)
        if not (head.tip or head.unmerged or head.artifacts):
            return False
        git = self._context.isolated_git
        repo = target / ".git"
        make_bare(
            repo, sha256=len(sent) == 64, alternates=[m / "objects" for m in self._context.mirrors_needed_by(task)]
        )
        cut_history(repo, task.spec.boundary)
        if task.spec.pieces:
            await join_files(git, repo, task.spec.pieces)
        async with aclosing(read_chunks(result, head.size)) as chunks:
            await index_pack(git, repo, chunks)
        run = partial(git.run, cwd=target, env={"GIT_DIR": str(repo)}, config=TAKE_CONFIG)
        await run(["config", "core.bare", "false"])
        await run(["symbolic-ref", "HEAD", "refs/heads/result"])
        for tree in filter(None, (head.artifacts, head.tip)):
            await count_tree(git, repo, tree, kind=b"commit" if tree == head.tip else b"tree")
            await run(["read-tree", tree])
            await run(["checkout-index", "--all", "--force"])
        for branch, commit in (("sent", head.tip and sent), ("result", head.tip), ("left", head.unmerged)):
            if commit:
                await run(["update-ref", f"refs/heads/{branch}", commit])
        await run(["repack", "-a", "-d", "-q"])  # It must outlast the mirror.
        (repo / "objects/info/alternates").unlink(missing_ok=True)
        return bool(head.tip)

    def _copy_output(self, task: Task, target: Path) -> tuple[list[str], list[str]]:
        """Add the files that the folder lacks. Both trees are a task's, so no link is followed.

        Returns:
            The files that only a later run's version exists of, and the other paths that stay behind.
        """
        context = self._context
        later, left_out = set(), set()
        own = context.folder_of(task.key)
        name = workspace_name(own)
        # After this machine has left a fleet, its workspaces are in the folder of its former owner.
        former = [(place / "tree", sent_paths(place)) for place in context.mirrors.folder.glob(f"*/{name}.ws")]
        trees = FileSender(context, self._tasks.queue.runner.workspaces).trees(task, name)
        for tree, sent in (*trees, *former, (own / "tree", set())):
            for path, status in find_output(tree, sent.union(context.settings.carry)).items():
                raw = os.fsencode(path)
                if os.path.lexists(target / path) or any(map(is_git_name, raw.split(b"/"))):
                    continue
                if not stat.S_ISREG(status.st_mode):
                    left_out.add(path)
                    continue
                if name and is_later(status, task):
                    later.add(path)
                    continue
                with (
                    opened_folder(tree) as top,
                    inner_place(top, raw) as (at, last),
                    open(open_file(at, os.fsdecode(last)), "rb") as source,
                    opened_folder(target) as new_top,
                    inner_place(new_top, raw, make=True) as (new_at, _),
                    create_file(new_at, os.fsdecode(last)) as copy,
                ):
                    shutil.copyfileobj(source, copy)
                    os.fchmod(copy.fileno(), status.st_mode & 0o755)
        return sorted(path for path in later if not os.path.lexists(target / path)), sorted(left_out)
