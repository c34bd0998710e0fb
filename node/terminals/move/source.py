"""The source of a move: ends the agent, sends conversation and tree, marks its copy, and tells the target
of the mark.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused, Unreachable
from mesh.base.names import NodeId
from mesh.base.printable import escaped_exactly, first_few
from node.base.agents.move_files import FILES_MAX, TOOL_RESULTS, Stamp, stamp
from node.base.agents.transcript import fit
from node.base.git.command import GitFailed
from node.base.git.repository import NO_TREE, Repository, find_repository
from node.base.git.snapshot import Snapshot, take_snapshot
from node.base.git.tree_check import is_commit_id
from node.base.git.tree_refs import stored_tree_refs
from node.base.messages.move import Arrived, Done, Marked, Offer, Part, Release, Tree, Want
from node.base.messages.terminals import NAME_BYTES_MAX, SHELL, TerminalSpec
from node.base.messages.transfer import PACK_CHUNK_BYTES_MAX, PackChunk
from node.base.operations.questions import Question
from node.base.projects.work_tree import WorkTree
from node.sessions.status.summary import SessionBody
from node.sessions.transcripts import store
from node.tasks.agent.denials import agent_lines, bounded, machine_lines, origin_at, received_lines
from node.tasks.agent.denied_hosts import denied_hosts
from node.tasks.requester.files.denied_paths import Denial, find_denied
from node.tasks.requester.files.file_consent import FileConsent, member_or_me
from node.tasks.requester.files.private_files import is_log
from node.tasks.requester.files.recipients import check_recipient
from node.tasks.requester.files.tree_consent import agreed_snapshot
from node.tasks.requester.received_objects import copy_missing
from node.tasks.requester.send_pack import write_pack
from node.terminals.checkouts.copied_from import source_identity
from node.terminals.host.drafts_and_background import find_unfinished
from node.terminals.move import state
from node.terminals.move.context import MoveContext, Tell, on_disk, open_scratch, sandboxed
from node.terminals.move.records import Key, Record
from node.terminals.move.remote import PROMPTS, REPLY_S, WORK_S, Exchange, agreed_answers, open_exchange, refusal
from node.terminals.move.session_files import may_travel, written_and_unsent
from node.terminals.move.snapshots import extended, keep, list_travelled
from node.terminals.terminal import Terminal
from node.undo.build_output import is_tool_folder

LOOK_S = 1.0
"""Longest pause between two looks at an agent whose end is awaited."""
SETTLE_MS = 1_000
"""Time after the end of a turn in which an agent begins the next one if a prompt was queued."""
LISTED_MAX = 5
"""Untracked or ignored files that a move names; further ones are only counted."""
WRITTEN_MAX = 30
"""The same for the files that the agent wrote and that are not sent."""
_IN_TURN = ("working", "stuck", "needs_you")
_PIECE_BYTES = 16 * PACK_CHUNK_BYTES_MAX


@dataclass(slots=True)
class Source:
    """Sends the sessions of this machine.

    Attributes:
        leaving: The target of each session that is being sent; nothing of the node resumes it meanwhile.
    """

    context: MoveContext
    leaving: dict[Key, NodeId] = field(default_factory=dict)
    _announcing: dict[trio.CancelScope, Key] = field(default_factory=dict, init=False)

    async def release(self, order: Release, asker: NodeId, tell: Tell) -> Arrived:
        """Move or fork a session.

        Raises:
            MeshError: The session stays here, unless the message says that it is marked.

        If cancelled: before the mark the session stays here; after it the node finishes the move.
        """
        context, key, target = self.context, (order.agent, order.session), NodeId(order.target)
        context.check_right(asker)
        check_recipient(context.tasks, target, None)
        if order.fork:
            return await self._fork(order, asker, tell)
        self._check_claim(self._check_here(key))
        if key in self.leaving:
            raise Refused(f"the session is being moved to {context.name(self.leaving[key])}", reason="moving")
        self.leaving[key] = target
        try:
            await context.watcher.scan_once()
            if was_running := context.is_running(key):
                await self._rehearse(order, key)
                await self._end_agent(order, tell)
            try:
                record = await self._transfer(order, await self._describe(key), tell)
            except MeshError:
                if was_running and not context.is_running(key):
                    here = context.name(context.me)
                    await tell(
                        f"the session stays on {here}, with its agent ended; to continue there: "
                        f"hivemesh terminal new {here} --resume {key[1]}"
                    )
                raise
            try:
                arrived = await self.finish(record, tell)
            except Unreachable:
                here, there = context.name(context.me), context.name(target)
                message = f"the link broke after {here} had given the session up; it resumes on {there} when they meet"
                raise Unreachable(
                    message,
                    hint=f"or type on the machine where it should continue: hivemesh session move {key[1][:13]} --here",
                ) from None
            if arrived is None:
                raise Refused(
                    f"the move was taken back; the session stays on {context.name(context.me)}", reason="claimed"
                )
            return arrived
        finally:
            del self.leaving[key]

    async def _fork(self, order: Release, asker: NodeId, tell: Tell) -> Arrived:
        record = await self._describe((order.agent, order.session))
        if order.target == self.context.me:
            terminal = await self.context.host.open_here(
                TerminalSpec(order.agent, order.name, resume=order.session, fork=True, path=record.folder), asker
            )
            return Arrived("", record.folder, terminal.id, terminal.name)
        await self._transfer(order, record, tell)
        return await self._announce(record.key, order.move, NodeId(order.target), tell)

    async def finish(self, record: Record, tell: Tell | None = None) -> Arrived | None:
        """Tell the target of the mark, so that it resumes the session; None if a person has taken the move back."""
        context, custody, arrived = self.context, record.custody, None
        if (context.records.get(record.key) or record).custody.writes:
            return None
        self._announcing[scope := trio.CancelScope()] = record.key
        try:
            with scope:
                arrived = await self._announce(record.key, custody.move, context.present(custody.peer), tell)
        finally:
            del self._announcing[scope]
        await context.records.advance(
            context.records.get(record.key) or record, partial(state.acknowledge, move=custody.move)
        )
        return arrived

    def stop_announcing(self, key: Key) -> None:
        """Drop a mark that still waits for a link, since it would start a second agent on the target."""
        for scope, announced in self._announcing.items():
            if announced == key:
                scope.cancel()

    async def _announce(self, key: Key, move: bytes, target: NodeId, tell: Tell | None) -> Arrived:
        async with open_exchange(self.context, target, Marked(move, *key)) as exchange:
            return await exchange.reply(Arrived, REPLY_S, tell)

    def _check_here(self, key: Key) -> Record:
        context = self.context
        if any(one.sandboxed for one in context.terminals_of(key)):
            raise sandboxed()
        context.records.check_room(key)
        record = context.records.get(key) or Record(*key, context.me)
        if record.custody.state != state.HERE:
            raise Refused(f"the session has moved to {context.name(record.custody.peer)}", reason="moved")
        return record

    def _check_claim(self, record: Record) -> None:
        """Keep a claimed session until its peer has heard: a further move would forget the claim, and the peer might
        write too.
        """
        context = self.context
        if record.custody.claimed and context.is_member(record.custody.peer):
            peer = context.name(record.custody.peer)
            message = f"{peer} has not heard yet that the session continues here, so it cannot move on"
            raise Refused(
                message,
                reason="claimed",
                hint=f"try again when {peer} is back; if it is gone for good: hivemesh machine remove {peer}",
            )

    async def _describe(self, key: Key) -> Record:
        """Describe a session that can leave, with the folder in which it works now."""
        context, record = self.context, self._check_here(key)
        await context.watcher.scan_once()
        await self._files(key)
        position = store.main_position(context.watcher.database.reader, *key)
        seen = (position.state.folder or position.state.cwd or "", position.state.cwd or "") if position else ("", "")
        folder, last = await trio.to_thread.run_sync(
            lambda: (_existing(os.fsdecode(record.folder) or seen[0]), _existing(seen[1]))
        )
        if not (record.folder or seen[0]):
            raise Refused(
                "the session's transcript has no prompt yet, or is still being read",
                reason="transcript",
                hint="try again in a moment",
            )
        if folder is None:
            raise Refused(
                f"the session's folder {os.fsdecode(record.folder) or seen[0]} no longer exists", reason="no_folder"
            )
        own, other = await self._repository(folder), await self._repository(last) if last and last != folder else None
        # An agent that has changed to another work tree of its repository has its uncommitted work there.
        if own and other and own.objects == other.objects and own.top != other.top:
            folder, own = other.top, other
        top = os.fsencode(own.top) if own else b""
        name = next((one.name for one in context.terminals_of(key) if one.agent != SHELL), record.name)
        return replace(
            record,
            name=name,
            folder=os.fsencode(folder),
            top=top,
            made=record.made and top == record.top,
            changed_ms=context.tasks.now_ms(),
        )

    async def _repository(self, folder: Path) -> Repository | None:
        try:
            return await find_repository(self.context.tasks.own_git, folder)
        except Refused as refused:
            raise _reworded(refused) from None

    async def _files(self, key: Key) -> dict[str, Path]:
        helpers = [one.path for one in store.subagents_of(self.context.watcher.database.reader, *key, FILES_MAX)]
        with on_disk():
            return await trio.to_thread.run_sync(self.context.agent_folders(key[0]).files, key[1], helpers)

    async def _snapshot(self, order: Release, record: Record, scratch: Path) -> Snapshot | None:
        repository = await self._repository(Path(os.fsdecode(record.folder)))
        if repository is None:
            return None
        tasks = self.context.tasks
        travelled = await list_travelled(tasks, repository, record.session, record.snapshots)

        def denied(paths: list[str]) -> dict[str, Denial]:
            # The merge of a return would take a file that is missing now for a deleted one.
            new = [path for path in paths if path not in travelled]
            return find_denied(tasks, repository, [os.fsdecode(record.folder)], new, [record.agent])

        target = member_or_me(tasks, NodeId(order.target))
        logs = set(filter(is_log, travelled))
        answers = agreed_answers(order.agreed)
        consent = FileConsent(tasks, repository, [target], answers, yes=order.yes, named=logs, find_denied=denied)
        take = partial(take_snapshot, tasks.own_git, repository, scratch / "sent")
        try:
            return await agreed_snapshot(consent, scratch / "sent", take)
        except Refused as refused:
            raise _reworded(refused) from None

    async def _rehearse(self, order: Release, key: Key) -> None:
        """Refuse a session that cannot be sent while its agent still runs; in its first turn it may have no transcript
        yet.
        """
        try:
            record = await self._describe(key)
        except Refused as refused:
            if refused.reason == "transcript" and self._status(key) in _IN_TURN:
                return
            raise
        await trio.to_thread.run_sync(self._denials, order, record)
        async with open_scratch(self.context.scratch) as scratch:
            await self._snapshot(order, record, scratch)

    def _denials(self, order: Release, record: Record) -> tuple[str, ...]:
        """List the rules that go with a session; blocks, and raises Refused if some cannot be read."""
        tasks = self.context.tasks
        origin = origin_at(tasks, os.fsdecode(record.folder))
        lines = [*machine_lines(tasks, origin), *agent_lines(tasks, record.agent, origin)]
        # Its first machine has its own rules, and a copy would bring back one that was removed there.
        if order.fork or self.context.present(record.home) != order.target:
            lines += received_lines(tasks, origin.top, record.session)
        denied_hosts(lines, has_proxy=False)
        return bounded(lines)

    def _body(self, key: Key) -> SessionBody | None:
        return listed.body if (listed := self.context.watcher.state_of(key)) else None

    def _status(self, key: Key) -> str:
        return body.status if (body := self._body(key)) else ""

    def _awaited(self, key: Key) -> str | None:
        """Say what must end before the agent does: empty for a moment that is not worth a line, None for nothing."""
        body = self._body(key)
        if body is None or any(one.idle_at_dialog and one.body == body for one in self.context.watcher.listed()):
            return None
        if body.turn_status not in _IN_TURN:
            return "" if 0 <= self.context.tasks.now_ms() - (body.since_ms or 0) < SETTLE_MS else None
        helpers = [one.title or one.kind or one.id for one in body.subagents if one.status in _IN_TURN]
        text = "waiting for the end of the session's turn"
        if helpers:
            text += f" and of its sub-agents: {first_few(helpers, LISTED_MAX, escaped_exactly)}"
        return text + "; it needs an answer in hivemesh inbox" * (body.status == "needs_you")

    async def _end_agent(self, order: Release, tell: Tell) -> None:
        """End the agent of a terminal of ours when its turn is over, or wait until the user has left it."""
        context, key, said, killed = self.context, (order.agent, order.session), "", False
        with context.watcher.changes() as changes:
            while context.is_running(key):
                own = next((one for one in context.terminals_of(key) if one.alive and one.agent != SHELL), None)
                if own is None:
                    text = (
                        None
                        if killed
                        else (
                            f"the session runs in a terminal of your own on {context.name(context.me)}; "
                            "leave it with /exit, and the move continues"
                        )
                    )
                elif (text := self._awaited(key)) is None:
                    killed = await self._end_idle(order, own, tell)
                if text and text != said:
                    await tell(said := text)
                if context.is_running(key):
                    with trio.move_on_after(LOOK_S):
                        await changes.receive()

    async def _end_idle(self, order: Release, terminal: Terminal, tell: Tell) -> bool:
        """End an agent between two turns; returns False if the next one has begun.

        Raises:
            Refused: Something would end with it, and the person has not agreed.
        """
        context, key = self.context, (order.agent, order.session)
        found = await find_unfinished(context.watcher, context.host, terminal) + [
            "a message that waits for it"
        ] * context.has_message(*key)
        if self._awaited(key) is not None:
            return False
        if found and not order.yes:
            message = f"the session would lose {', '.join(found)}"
            hint = "finish that first, or give it up with --yes"
            question = Question(message, PROMPTS["unfinished"], reason="unfinished", hint=hint, about=found)
            agreed_answers(order.agreed).confirm(question)
        await context.host.kill(terminal.id)
        if found:
            await tell(f"given up with the agent: {', '.join(found)}")
        return True

    async def _transfer(self, order: Release, record: Record, tell: Tell) -> Record:
        """Send the session and, unless it is forked, mark it once the target has confirmed."""
        context, key = self.context, record.key
        async with open_scratch(context.scratch) as scratch:
            files = await self._files(key)
            before = stamp(files)
            snapshot = await self._snapshot(order, record, scratch)
            for note in (*_notes(snapshot, record), *await self._staying(snapshot, record, files)):
                await tell(note)
            if snapshot is not None:
                record = replace(record, snapshots=extended(record.snapshots, [snapshot.commit]))
            if not order.fork:
                await self._keep(record, snapshot, scratch)
                record = await context.records.advance(
                    record, partial(state.offer, move=order.move, target=order.target)
                )
            offer = await self._offer(order, record, snapshot, scratch)
            check_recipient(context.tasks, NodeId(order.target), None)  # A no may have come while the agent ended.
            async with open_exchange(context, NodeId(order.target), offer, bulk=True) as exchange:
                want = await exchange.reply(Want, WORK_S, tell)
                sent = await self._with_plan(key, files, tell)
                try:
                    if snapshot is not None:
                        await self._send_pack(exchange, snapshot, scratch, want)
                    for name, path in sent.items():
                        await exchange.send(Part(name))
                        await _send(
                            exchange,
                            _pieces(path)
                            if name.startswith(TOOL_RESULTS) or name not in files
                            else context.agent_folders(key[0]).read(path),
                        )
                    await exchange.send(Done())
                except Unreachable:
                    # A target that refuses a part closes the channel, and its reason is still there to read.
                    await exchange.reply(Done, REPLY_S)
                    raise
                await exchange.reply(Done, WORK_S, tell)
            if order.fork:
                return record
            with trio.CancelScope(shield=True):
                record = await context.records.advance(record, partial(state.mark, move=order.move))
                # The hook refuses from now on; whatever began before shows here.
                if context.is_running(key) or not _is_unchanged(files, before):
                    await context.records.advance(record, partial(state.unmark, move=order.move))
                    raise Refused(
                        "the session was resumed during the move, so it stays",
                        reason="resumed",
                        hint="run the command again",
                    )
        context.journal.record("session.moved", agent=key[0], session=key[1], to=context.name(order.target))
        return record

    async def _with_plan(self, key: Key, files: dict[str, Path], tell: Tell) -> dict[str, Path]:
        """Add the plan and the to-do list to a conversation's files, and name the agent's other files."""
        folders = self.context.agent_folders(key[0])

        def add() -> dict[str, Path]:
            return files | {name: path for name, path in folders.plan_and_todos(key[1]).items() if may_travel(path)}

        sent = await trio.to_thread.run_sync(add)
        for about, path in await trio.to_thread.run_sync(folders.staying, key[1], sent):
            await tell(f"stays behind ({about}): {escaped_exactly(str(path))}")
        return sent

    async def _staying(self, snapshot: Snapshot | None, record: Record, files: dict[str, Path]) -> list[str]:
        """Name what the session wrote, and what its repository has, beside the tree that is sent."""
        folders, folder = self.context.agent_folders(record.agent), Path(os.fsdecode(record.folder))

        def name_written(top: Path | None, ignored: list[str]) -> list[str]:
            names = written_and_unsent(folders.written(files.values()), folder, top, ignored, folders.folders)
            lines = [f"stays behind (written by the agent): {escaped_exactly(one)}" for one in names[:WRITTEN_MAX]]
            if len(names) > WRITTEN_MAX:
                lines[-1] += f" and {len(names) - WRITTEN_MAX} more"
            return lines

        if snapshot is None:
            return await trio.to_thread.run_sync(name_written, None, [])
        top = snapshot.repository.top.resolve()
        run = partial(self.context.tasks.own_git.run, cwd=snapshot.repository.top)
        try:
            ignored = await run(
                ["ls-files", "-z", "--others", "--ignored", "--exclude-standard", "--directory", "--no-empty-directory"]
            )
            stashes = await run(["stash", "list", "--format=%gd"])
        except (GitFailed, Refused):
            return ["ignored files and stashes stay behind"]
        # Files first: a folder is mostly build output, and a file such as .env is what the session will miss.
        names = sorted(
            filter(None, os.fsdecode(ignored).split("\0")), key=lambda name: (name.endswith("/"), name.count("/"))
        )
        written = await trio.to_thread.run_sync(name_written, top, names)
        own = await trio.to_thread.run_sync(lambda: [one for one in names if not is_tool_folder(str(top / one))])
        found = {"ignored files": own, "stashes": os.fsdecode(stashes).split()}
        return written + [
            f"{kind} that stay behind in {escaped_exactly(str(top))}: {first_few(names, LISTED_MAX, escaped_exactly)}"
            for kind, names in found.items()
            if names
        ]

    async def _keep(self, record: Record, snapshot: Snapshot | None, scratch: Path) -> None:
        if snapshot is not None:
            tasks, top, commit = self.context.tasks, snapshot.repository.top, snapshot.commit
            await copy_missing(tasks.isolated_git, tasks.own_git, scratch / "sent", top, ["--no-walk", commit])
            await keep(tasks, top, record.session, commit, record.snapshots)

    async def _offer(self, order: Release, record: Record, snapshot: Snapshot | None, scratch: Path) -> Offer:
        folder, name = Path(os.fsdecode(record.folder)), "" if order.fork else record.name
        login = await self.context.login_of(record.key)
        rules = await trio.to_thread.run_sync(self._denials, order, record)
        if snapshot is None:
            return Offer(order.move, record.home, fit(folder.name, NAME_BYTES_MAX), name, None, login, rules)
        repository = snapshot.repository
        try:
            ref = await self.context.tasks.own_git.run(["symbolic-ref", "-q", "HEAD"], cwd=repository.top)
        except GitFailed:
            ref = b""
        branch = ref.decode(errors="replace").strip().removeprefix("refs/heads/") if len(ref) < 256 else ""
        head = snapshot.commit if repository.shallow else repository.head or ""
        inner = b"/".join(map(os.fsencode, folder.relative_to(repository.top.resolve()).parts))
        identity = await trio.to_thread.run_sync(lambda: source_identity(WorkTree(str(repository.top))))
        tree = Tree(record.snapshots, head, branch, inner, stored_tree_refs(scratch / "sent"), identity)
        return Offer(order.move, record.home, fit(repository.project, NAME_BYTES_MAX), name, tree, login, rules)

    async def _send_pack(self, exchange: Exchange, snapshot: Snapshot, scratch: Path, want: Want) -> None:
        if snapshot.commit not in want.known:
            with (scratch / "pack").open("wb") as pack:
                known = [bytes.fromhex(one) for one in want.known if is_commit_id(one)]
                try:
                    await write_pack(
                        self.context.tasks.isolated_git, scratch / "sent", snapshot.commit, pack.fileno(), known
                    )
                except Refused as refused:
                    raise _reworded(refused) from None
            await _send(exchange, _pieces(scratch / "pack"))


def _existing(folder: str) -> Path | None:
    return Path(os.path.realpath(folder)) if os.path.isabs(folder) and os.path.isdir(folder) else None


def _is_unchanged(files: dict[str, Path], before: Stamp) -> bool:
    try:
        return stamp(files) == before
    except OSError:
        return False


def _reworded(refused: Refused) -> Refused:
    """Take the advice that only fits ``run`` out of a refusal."""
    message, hint = (text.replace(NO_TREE, "").rstrip(",; ") for text in (refused.message, refused.hint))
    return refusal(message, refused.reason, hint, refused.facts)


def _notes(snapshot: Snapshot | None, record: Record) -> list[str]:
    if snapshot is None:
        return [f"{os.fsdecode(record.folder)} is in no git repository, so only the conversation is sent"]
    names = [one.path for one in snapshot.untracked]
    sent = [f"untracked files that are sent: {first_few(names, LISTED_MAX, escaped_exactly)}"] if names else []
    return [*sent, *snapshot.notes]


def _pieces(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        yield from iter(partial(file.read, _PIECE_BYTES), b"")


def _gather(pieces: Iterator[bytes]) -> bytearray:
    data = bytearray()
    while len(data) < _PIECE_BYTES and (piece := next(pieces, None)) is not None:
        data += piece
    return data


async def _send(exchange: Exchange, pieces: Iterator[bytes]) -> None:
    while data := await trio.to_thread.run_sync(_gather, pieces):
        for at in range(0, len(data), PACK_CHUNK_BYTES_MAX):
            await exchange.send(PackChunk(bytes(data[at : at + PACK_CHUNK_BYTES_MAX])))
