"""Writes checkpoints before a compaction and when a context fills up, and gives them back after compaction and resume.

A hook waits only briefly. If the node was too busy at the start, the checkpoint goes with the session's next prompt.
"""

from __future__ import annotations

import logging
import secrets
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

import trio

from hive.redaction.redact import redact
from mesh.base.errors import MeshError, OurFault
from mesh.base.recent import put_newest
from node.base.agents.formats import sessions_of
from node.base.agents.registry import names_with
from node.base.agents.transcript import BadLine, Kind, Row
from node.base.journal.journal import Journal
from node.base.supervisor import Supervisor
from node.hooks.event import HookEvent, HookReply
from node.hooks.protocol import SESSION_START, USER_PROMPT
from node.hooks.server import Hooks, ReplyRank
from node.limits.checkpoints.checkpoint import (
    Checkpoint,
    build_checkpoint,
    checkpoint_text,
    restart_token,
    with_denied_calls,
    with_messages,
)
from node.limits.checkpoints.store import FILES_MAX, CheckpointStore
from node.sessions.show.hook_rows import HookRows
from node.sessions.status.summary import NO_PROJECT
from node.sessions.transcripts.reader import last_rows, open_transcript
from node.sessions.transcripts.store import Key, main_position
from node.sessions.watcher import Watcher

FULL_PCT = 80
"""Use of a context at which a checkpoint is written."""
HEAD_BYTES, TAIL_BYTES = 2 << 20, 8 << 20
"""Bytes that are read at the start and at the end of a transcript; what lies between is known only from earlier
checkpoints.
"""
WAITING_MAX = 256
"""Sessions that wait for a checkpoint to be written, or to be given back; further ones get none."""
TRIES_MAX = 3
"""Hooks of one session that may give up waiting for its checkpoint; then it gets none."""
PRUNE_PERIOD_S = 6 * 3_600.0

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class Checkpoints:
    """The checkpoints of this machine's sessions.

    Attributes:
        is_on: Returns the setting ``sessions.checkpoints``.
        of_agent: Tells whether an agent, and no person, writes the prompts of a session, by its id.
    """

    store: CheckpointStore
    watcher: Watcher
    journal: Journal
    now_ms: Callable[[], int]
    is_on: Callable[[], bool]
    of_agent: Callable[[str], bool]
    nursery: Supervisor
    _hook_rows: HookRows = field(default_factory=HookRows)
    _first_prompts: dict[Key, Row] = field(default_factory=dict)
    _writing: trio.Lock = field(default_factory=trio.Lock)
    _under_way: dict[Key, trio.Event] = field(default_factory=dict)
    _tries: dict[Key, int] = field(default_factory=dict)

    def start(self, hooks: Hooks) -> None:
        """Begin to write and to answer."""
        hooks.observe(self._observe)
        for name in (SESSION_START, USER_PROMPT):
            hooks.add_responder(name, self._respond, ReplyRank.CHECKPOINT)
        self.nursery.keep_running("checkpoints", self._run_watching)
        self.nursery.keep_running("checkpoints", self._run_pruning)

    def project_of(self, key: Key) -> str | None:
        """Return the project of a listed session."""
        state = self.watcher.state_of(key)
        return None if state is None or state.body.project == NO_PROJECT else state.body.project

    async def save(self, key: Key, reason: str, *, hands_over: bool = False) -> Checkpoint | None:
        """Write a session's checkpoint; None if it has nothing to keep.

        With ``hands_over`` it is for an agent that gets nothing else. So a person's messages count too, and so does a
        transcript in a sandbox, which unlike hook events outlives the node.

        Raises:
            OurFault, Damaged: It was not written.
        """
        if self.of_agent(key[1]):
            return None
        async with self._writing:
            position = self.watcher.database.read(main_position, *key)
            if position is None:
                await self.watcher.scan_once()
                position = self.watcher.database.read(main_position, *key)
            path = "" if position is None or position.helper else position.path
            if hands_over and not path:
                path = self._sandbox_path(key)
            heard = [*filter(None, [self._first_prompts.get(key)]), *self._hook_rows.rows(*key)]
            try:
                checkpoint = await trio.to_thread.run_sync(self._write, key, path, heard, self.now_ms(), hands_over)
            except OSError as error:
                raise OurFault(f"the checkpoint cannot be written to {self.store.folder}: {error.strerror}") from None
        if checkpoint is not None:
            self.journal.record(
                "session.checkpoint", agent=key[0], session=key[1], project=self.project_of(key), reason=reason
            )
        return checkpoint

    async def pass_on(self, agent: str, checkpoint: Checkpoint) -> str:
        """Store a checkpoint from which a successor's own take the goal; returns its token, or raises OurFault."""
        token = secrets.token_hex(16)
        try:
            await trio.to_thread.run_sync(self.store.write, agent, token, checkpoint)
        except OSError as error:
            raise OurFault(f"the checkpoint cannot be written: {error.strerror}") from None
        return token

    def _sandbox_path(self, key: Key) -> str:
        sessions = (session for find in self.watcher.in_sandboxes for session in find(key[1]))
        positions = (position for session in sessions for position in session.positions if not position.helper)
        return next((position.path for position in positions if (position.agent, position.session) == key), "")

    def _write(self, key: Key, path: str, heard: list[Row], now_ms: int, hands_over: bool) -> Checkpoint | None:
        rows = (_read_rows(key[0], path) if path else []) or heard
        if hands_over:
            rows = with_messages(rows)
        earlier = self.store.read(*key, now_ms) or self.store.read(key[0], restart_token(rows), now_ms) or Checkpoint()
        checkpoint = build_checkpoint(rows, earlier, redact, now_ms)
        if hands_over:
            checkpoint = with_denied_calls(checkpoint, rows, redact)
        if checkpoint.is_empty:
            return None
        self.store.write(*key, checkpoint)
        return checkpoint

    def _save_soon(self, key: Key, reason: str) -> None:
        async def save() -> None:
            try:
                await self.save(key, reason)
            except MeshError as fault:
                _log.warning("no checkpoint of session %s: %s", key[1], fault.message)
            finally:
                self._under_way.pop(key).set()

        if (
            key not in self._under_way
            and len(self._under_way) < WAITING_MAX
            and not self.nursery.cancel_scope.cancel_called
        ):
            self._under_way[key] = trio.Event()
            self.nursery.start_soon(save)

    def _observe(self, event: HookEvent) -> None:
        key = event.agent, event.session
        if event.subagent or not self.is_on():
            return
        if not event.transcript:  # As in a sandbox, whose files are not to be followed.
            self._hook_rows.observe(event)
            if event.name == USER_PROMPT:
                first = self._first_prompts.get(key, Row(Kind.PROMPT, text=event.text))
                put_newest(self._first_prompts, key, first, WAITING_MAX)
        if event.name == "PreCompact":
            self._save_soon(key, "compaction")
        elif event.name == "SessionEnd" and self.store.read(*key, self.now_ms()):
            self._save_soon(key, "end")  # A resumed session would else be told of an old state.
        elif event.name == SESSION_START:
            self._at_start(key, event.reason)

    def _at_start(self, key: Key, source: str) -> None:
        self._tries.pop(key, None)
        if source == "clear":
            self.store.delete(*key)
        elif source in ("compact", "resume"):
            put_newest(self._tries, key, TRIES_MAX, WAITING_MAX)
            if source == "compact" and not self.store.read(*key, self.now_ms()):
                self._save_soon(key, "compaction")

    async def _respond(self, event: HookEvent) -> HookReply:
        key = event.agent, event.session
        if event.subagent or not (left := self._tries.pop(key, 0)) or not self.is_on():
            return HookReply()
        self._tries[key] = left - 1
        if key in self._under_way:
            await self._under_way[key].wait()
        checkpoint = self.store.read(*key, self.now_ms())
        return HookReply(text=checkpoint_text(checkpoint) if checkpoint else "", on_taken=partial(self._settle, key))

    def _settle(self, key: Key, taken: bool) -> None:
        if taken:
            self._tries.pop(key, None)

    async def _run_watching(self) -> None:
        before: set[Key] = set()
        with self.watcher.changes() as changes:
            async for _ in changes:
                bodies = (state.body for state in self.watcher.listed() if state.alive) if self.is_on() else ()
                full = {
                    body.key
                    for body in bodies
                    if (body.context_pct or 0) >= FULL_PCT and body.agent in names_with("hook")
                }
                for key in full - before:
                    self._save_soon(key, "context")
                before = full

    async def prune(self) -> None:
        """Delete old checkpoints, and all while they are switched off."""
        async with self._writing:
            await trio.to_thread.run_sync(
                partial(self.store.prune, self.now_ms(), keep=FILES_MAX if self.is_on() else 0)
            )

    async def _run_pruning(self) -> None:
        while True:
            await self.prune()
            await trio.sleep(PRUNE_PERIOD_S)


def _read_rows(agent: str, path: str) -> list[Row]:
    """Read the events at both ends of a transcript."""
    if sessions_of(agent).database_name:
        return last_rows(agent, path, HEAD_BYTES + TAIL_BYTES)
    rows: list[Row] = []
    with suppress(OSError, BadLine), open_transcript(path) as file:
        head = file.read(HEAD_BYTES + TAIL_BYTES + 1) if file else b""
        is_whole = len(head) <= HEAD_BYTES + TAIL_BYTES
        for line in (head if is_whole else head[:HEAD_BYTES]).split(b"\n"):
            with suppress(BadLine):
                rows += sessions_of(agent).parse(line)
        rows += [] if is_whole else last_rows(agent, path, TAIL_BYTES)
    return rows
