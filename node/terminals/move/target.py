"""The target of a move: takes an expected offer, stores conversation and tree, and opens a terminal once the source has
marked its copy.
"""

from __future__ import annotations

import os
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any

import trio

from mesh.base.errors import MeshError, PeerFault, Refused
from mesh.base.names import NodeId
from mesh.base.recent import put_newest
from node.base.agents.move_files import MAIN, check_size, fork_id, is_uuid
from node.base.agents.transcript import fit
from node.base.messages.move import TEXT_BYTES_MAX, Arrived, Done, Expect, Marked, Offer, Part, Want
from node.base.messages.terminals import SHELL, TerminalSpec
from node.base.messages.transfer import PACK_BYTES_MAX, PackChunk
from node.hooks.gate.carried import store_carried
from node.tasks.agent.denials import compile_carried
from node.tasks.agent.logins import login_folder
from node.tasks.state.set_aside import keep_only_copies
from node.tasks.state.terminal_spec import check_name
from node.terminals.move import state
from node.terminals.move.context import MoveContext, open_scratch
from node.terminals.move.receive_tree import TreeReceiver, check_space, check_tree_untrusted, find_base, list_known
from node.terminals.move.records import Key, Record
from node.terminals.move.remote import WORK_S, Exchange
from node.terminals.terminal import free_name
from node.undo.loss import Loss

EXPECTED_MAX = 64
"""Moves that a machine waits for; with a further one the oldest is forgotten."""
EXPECTED_MS = 24 * 3_600_000
"""Time for which it waits for one, since the source may be in a long turn; a later offer is refused."""
UNLOAD_S = 90.0
"""Seconds that Codex has to close a returning session; then the move is refused."""
_SPACE_CHECK_BYTES = 32 << 20


@dataclass(frozen=True, slots=True)
class _Expected:
    order: Expect
    asker: NodeId
    at_ms: int

    @property
    def key(self) -> Key:
        """Agent and id of the session on this machine."""
        order = self.order
        return order.agent, fork_id(order.move, order.session) if order.fork else order.session


@dataclass(slots=True)
class Target:
    """Receives sessions."""

    context: MoveContext
    _expected: dict[Key, _Expected] = field(default_factory=dict)
    _offered: set[bytes] = field(default_factory=set)
    _storing: trio.Lock = field(default_factory=trio.Lock)
    _opening: trio.Lock = field(default_factory=trio.Lock)

    async def expect(self, order: Expect, asker: NodeId) -> Done:
        """Agree to take a session, before its agent is ended.

        Raises:
            Refused: The asker lacks the right, the id is in use, or the session's login is missing.
        """
        self.context.check_right(asker)
        if order.name:
            check_name(order.name)
        expected = _Expected(order, asker, self.context.tasks.now_ms())
        await self._check_free(expected.key)
        await self._folder_of_login(expected.key, order.login)
        self.context.host.check_can_open(TerminalSpec(order.agent, order.name))
        put_newest(self._expected, expected.key, expected, EXPECTED_MAX)
        self._offered &= {one.order.move for one in self._expected.values()}
        return Done()

    async def _folder_of_login(self, key: Key, login: str) -> Path:
        """Return the folder of a login, unless an earlier copy of the session would continue under another."""
        earlier = await self.context.login_of(key)
        if earlier not in ("", login):
            raise Refused(
                f"the session uses the login {login}, but its earlier copy belongs to the login {earlier}",
                reason="no_login",
                hint=f"to get a copy with a new id: hivemesh terminal new --fork {key[1][:13]}",
            )
        return login_folder(self.context.tasks, key[0], login)

    async def _check_free(self, key: Key) -> None:
        """Refuse a session whose id this machine has, unless that is the copy that it left."""
        context = self.context
        context.records.check_room(key)
        record = context.records.get(key)
        try:
            is_taken = (
                await trio.to_thread.run_sync(context.agent_folders(key[0]).find, key[1])
                if record is None
                else record.custody.writes
            )
        except OSError:
            is_taken = True
        if is_taken:
            raise Refused(
                "a session with this id exists, and is not replaced",
                reason="in_use",
                hint=f"to get a copy with a new id: hivemesh terminal new --fork {key[1][:13]}",
            )
        if context.is_running(key):
            raise Refused(
                "the earlier copy of the session is open in a terminal",
                reason="in_use",
                hint="leave it with /exit, then run the command again",
            )

    async def receive(self, offer: Offer, source: NodeId, exchange: Exchange) -> Done:
        """Store an offered session; it cannot be resumed here yet.

        If cancelled, or after an error: a copy may remain that cannot be resumed, and to which the next move adds.
        """
        context = self.context
        expected = next(
            (one for one in self._expected.values() if (one.order.move, one.order.source) == (offer.move, source)), None
        )
        if expected is None or offer.move in self._offered or context.tasks.now_ms() - expected.at_ms > EXPECTED_MS:
            raise Refused(
                "nobody has asked for this move, or the node was restarted since",
                reason="unexpected",
                hint="run the command again",
            )
        self._offered.add(offer.move)
        context.check_right(expected.asker)
        if offer.tree is not None:
            check_tree_untrusted(offer.tree)
        rules = compile_carried(offer.rules)
        order, key, git = expected.order, expected.key, context.tasks.own_git
        folders = context.folders_in(order.agent, await self._folder_of_login(key, offer.login))
        async with open_scratch(context.scratch) as scratch:
            known = await list_known(git, await find_base(context.tasks, self._record(expected, offer), offer.tree))
            await exchange.send(Want(known))
            files = await self._download(exchange, order.agent, scratch)
            await self._wait_unloaded(key, exchange)
            async with self._storing:
                if self._expected.get(key) is not expected:
                    raise Refused("a newer move of this session has begun", reason="unexpected")
                await self._check_free(key)
                record = self._record(expected, offer)
                new_ids = (
                    {old: fork_id(order.move, old) for old in (order.session, *filter(is_uuid, files))}
                    if order.fork
                    else {}
                )
                await trio.to_thread.run_sync(folders.check_free, key[1], [new_ids.get(name, name) for name in files])
                await self._keep_outdated(key, files, exchange)
                begin = partial(state.receive, move=order.move, source=source)
                record = await context.records.advance(record, begin) if record.folder else record
                receiver = TreeReceiver(context, order, offer, scratch, partial(_tell_quietly, exchange))
                record = await receiver.receive(record, await find_base(self.context.tasks, record, offer.tree))
                await trio.to_thread.run_sync(self._store_rules, record, rules)
                with trio.CancelScope(shield=True):
                    record = await context.records.advance(
                        replace(record, arrived_ms=(now_ms := context.tasks.now_ms()), changed_ms=now_ms), begin
                    )
                    await trio.to_thread.run_sync(
                        folders.install, key[1], Path(os.fsdecode(record.folder)), files, new_ids
                    )
                    await context.records.advance(record, partial(state.store, move=order.move))
        return Done()

    def _store_rules(self, record: Record, rules: list[dict[str, Any]]) -> None:
        folder = os.path.realpath(os.fsdecode(record.top or record.folder))
        store_carried(self.context.tasks.settings.gate_dir, folder if record.made else record.session, folder, rules)

    async def _keep_outdated(self, key: Key, files: dict[str, Path], exchange: Exchange) -> None:
        """Set aside the plan and the to-dos that a returning session replaces."""
        context, folders = self.context, self.context.agent_folders(key[0])
        paths = await trio.to_thread.run_sync(folders.outdated, key[1], files)
        loss = Loss(map(str, paths), ignored=())
        if paths and (copy := await keep_only_copies(context.tasks.undo_dir, loss, "hivemesh session move")):
            here = context.name(context.me)
            await _tell_quietly(exchange, f"its earlier plan or to-do list is kept on {here}: hivemesh undo {copy.id}")

    def _record(self, expected: _Expected, offer: Offer) -> Record:
        order = expected.order
        record = self.context.records.get(expected.key) or Record(
            *expected.key, self.context.me if order.fork else offer.home, custody=state.Custody(state.AWAY)
        )
        return replace(record, name=order.name or (free_name(offer.name, ()) if offer.name else record.name))

    async def _download(self, exchange: Exchange, agent: str, scratch: Path) -> dict[str, Path]:
        """Write the pack and the files into the private folder; returns the files by their names."""
        files: dict[str, Path] = {}
        size = 0
        with ExitStack() as stack:
            file = stack.enter_context((scratch / "pack").open("wb"))
            while not isinstance(message := await exchange.receive(WORK_S), Done):
                if isinstance(message, Part) and message.name not in files:
                    self.context.agent_folders(agent).check_name_untrusted(message.name)
                    size = size if files else 0
                    files[message.name] = scratch / f"file-{len(files)}"
                    stack.close()
                    file = stack.enter_context(files[message.name].open("wb"))
                elif isinstance(message, PackChunk):
                    if size % _SPACE_CHECK_BYTES < len(message.data):
                        check_space(self.context, 2 * _SPACE_CHECK_BYTES)
                    size += file.write(message.data)
                else:
                    raise PeerFault(f"{exchange.name} sent an invalid part of a session")
                if files:
                    check_size(len(files), size)
                elif size > PACK_BYTES_MAX:
                    raise Refused(f"the tree is larger than {PACK_BYTES_MAX >> 20} MiB when packed", reason="limit")
        if MAIN not in files:
            raise PeerFault(f"{exchange.name} sent no transcript")
        return files

    async def _wait_unloaded(self, key: Key, exchange: Exchange) -> None:
        folders = self.context.agent_folders(key[0])
        if not folders.is_loaded(key[1]):
            return
        await exchange.tell(
            f"waiting until Codex on {self.context.name(self.context.me)} has closed the session, "
            "which takes up to a minute"
        )
        with trio.move_on_after(UNLOAD_S):
            while folders.is_loaded(key[1]):  # noqa: ASYNC110  # Nothing reports the end of another process's lock.
                await trio.sleep(1.0)
            return
        raise Refused(
            "Codex still has the earlier copy of the session open",
            reason="in_use",
            hint="close it, then run the command again",
        )

    async def hear(self, news: Marked, source: NodeId) -> Arrived:
        """Resume a stored session after the source's mark; hearing it again changes nothing."""
        context = self.context
        keys = [(news.agent, news.session), (news.agent, fork_id(news.move, news.session))]
        record = next((one for one in map(context.records.get, keys) if one and one.custody.move == news.move), None)
        if record is None or context.present(record.custody.peer) != source:
            return Arrived(news.session, b"", problem="that machine has no record of this move")
        return await self.resume(
            await context.records.advance(record, partial(state.hear, move=news.move, sender=record.custody.peer))
        )

    async def resume(self, record: Record) -> Arrived:
        """Open the terminal of a session that is due."""
        context, problem = self.context, ""
        async with self._opening:
            record = context.records.get(record.key) or record
            if record.custody.state == state.DUE:
                with trio.CancelScope(shield=True):
                    try:
                        await self._open(record)
                    except MeshError as error:
                        problem = error.message_and_hint
                    await context.records.advance(record, state.opened)
                    context.journal.record(
                        "session.arrived",
                        agent=record.agent,
                        session=record.session,
                        source=context.name(record.custody.peer),
                    )
        if terminal := next((one for one in context.terminals_of(record.key) if one.alive), None):
            return Arrived(record.session, record.folder, terminal.id, terminal.name)
        return Arrived(record.session, record.folder, problem=fit(problem or "its agent has ended", TEXT_BYTES_MAX))

    async def _open(self, record: Record) -> None:
        context = self.context
        if context.is_running(record.key):
            return
        await context.login_of(record.key)  # Refuses to guess between logins whose folders are linked.
        for old in context.terminals_of(record.key):
            if (
                not old.alive
                and not old.worktree
                and old.agent != SHELL
                and not context.terminals.task(old.id).spec.tree
            ):
                await context.host.remove(old.id)
        name = free_name(record.name, [one.name for one in context.terminals.local()]) if record.name else ""
        expected = self._expected.pop(record.key, None)
        await context.host.open_here(
            TerminalSpec(record.agent, name, resume=record.session, path=record.folder),
            expected.asker if expected else context.me,
        )


async def _tell_quietly(exchange: Exchange, text: str) -> None:
    """Send a note; a lost link must not stop the work between a change of the tree and its record."""
    with suppress(MeshError):
        await exchange.tell(text)
