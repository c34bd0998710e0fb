"""Publishes this machine's terminals, and its settings about them, to the owner's other machines, and lists theirs.

The records are sealed and have at most 512 bytes, so that released versions pass them on. Their keys are reused,
because a withdrawn record counts against the quota too.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from itertools import count
from typing import TypeVar

import trio

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import MeshError
from mesh.base.names import NodeId, base32, unbase32
from mesh.base.ports import Records, Sealer
from mesh.base.printable import truncate
from mesh.base.throttle import throttle
from mesh.records.kinds import TERMINAL, TERMINAL_ACCESS
from node.base.agents.transcript import one_line
from node.base.messages.terminals import ANSWERERS_MAX, DIALOG_BYTES_MAX, AccessBody, TerminalBody
from node.terminals.rights import Access
from node.terminals.service import Terminals
from node.terminals.terminal import Terminal

BODY_BYTES_MAX = 448
"""Bytes of a record before it is sealed; the folder and then the branch of a terminal are cut to fit."""
REFRESH_MS = 86_400_000
"""Age at which an unchanged record is published again; it would expire after a week."""
LOOK_S = 3_600.0
RETRY_S = 10.0
PAUSE_S = 0.05
"""Pause between two rounds of publishing; changes in between are combined."""
_ACCESS_KEY = b"access"
_Body = TypeVar("_Body", TerminalBody, AccessBody)

_log = logging.getLogger(__name__)


def body_of(terminal: Terminal, redact: Callable[[str], str]) -> TerminalBody:
    """Return the published form of a terminal."""
    body = TerminalBody(
        unbase32(terminal.id),
        terminal.name,
        terminal.agent,
        terminal.state,
        terminal.opener,
        terminal.project,
        truncate(redact(terminal.cwd), 256),
        truncate(terminal.branch, 128),
        terminal.session,
        terminal.has_session,
        terminal.own_tree,
        terminal.sandboxed,
        terminal.by_agent,
        terminal.attempt,
        terminal.attached,
        terminal.exit_code,
        terminal.created_ms,
        terminal.since_ms,
        terminal.dialog,
    )
    body = replace(body, cwd=_shortened(body.cwd, len(encode(body)) - BODY_BYTES_MAX))
    return replace(body, branch=_shortened(body.branch, len(encode(body)) - BODY_BYTES_MAX))


def _shortened(text: str, over_bytes: int) -> str:
    return text if over_bytes <= 0 else truncate(text, max(0, len(text.encode()) - over_bytes))


def terminal_from(body: TerminalBody, node: NodeId) -> Terminal:
    """Return the terminal of another machine; its texts lose their control characters."""
    return Terminal(
        base32(body.id),
        node,
        one_line(body.name, 64),
        one_line(body.agent, 32),
        one_line(body.state, 16),
        NodeId(body.opener),
        project=one_line(body.project, 64),
        cwd=one_line(body.cwd, 256),
        branch=one_line(body.branch, 128),
        session=one_line(body.session, 64),
        has_session=body.has_session,
        own_tree=body.own_tree,
        sandboxed=body.sandboxed,
        by_agent=body.by_agent,
        attempt=body.attempt,
        attached=body.attached,
        exit_code=body.exit_code,
        created_ms=body.created_ms,
        since_ms=body.since_ms,
        dialog=one_line(body.dialog, DIALOG_BYTES_MAX),
    )


def assign_keys(published: Mapping[bytes, TerminalBody], bodies: Iterable[TerminalBody]) -> dict[bytes, TerminalBody]:
    """Give each terminal the key that it had, else the lowest free one."""
    by_id = {body.id: body for body in bodies}
    kept = {key: by_id.pop(old.id) for key, old in published.items() if old.id in by_id}
    free = (key for number in count() if (key := bytes([number])) not in kept)
    return kept | dict(zip(free, by_id.values(), strict=False))


@dataclass(slots=True)
class TerminalRecords:
    """Keeps the records of this machine current, and reads those of the others."""

    terminals: Terminals
    records: Records
    sealer: Sealer
    redact: Callable[[str], str]
    _decoded: dict[int, dict[tuple[NodeId, bytes], TerminalBody | AccessBody | None]] = field(default_factory=dict)

    def _read(
        self, kind: int, shape: type[_Body], author: NodeId | None = None
    ) -> list[tuple[NodeId, bytes, _Body, int]]:
        """List author, key, body and time of arrival of the readable records of a kind."""
        found = []
        known, decoded = self._decoded.get(kind, {}), {}
        for entry in self.records.entries(kind, author):
            # With the author, so that a body which another machine copied is not taken for its own.
            if (sealed := (entry.author, entry.body)) in known:
                decoded[sealed] = known[sealed]
            else:
                try:
                    plain = self.sealer.unseal(entry.body, entry.author)
                    if plain is None:
                        continue
                    decoded[sealed] = decode_untrusted(shape, plain, bytes_max=2 * BODY_BYTES_MAX)
                except Malformed:
                    decoded[sealed] = None
            if isinstance(body := decoded[sealed], shape):
                found.append((entry.author, entry.key, body, entry.received_ms))
        if author is None:
            self._decoded[kind] = decoded
        return found

    def remote(self) -> list[Terminal]:
        """List the terminals of the owner's other machines."""
        directory = self.terminals.context.directory
        found = [
            terminal_from(body, node)
            for node, _, body, _ in self._read(TERMINAL, TerminalBody)
            if node != directory.me.node
        ]
        return sorted(
            (one for one in found if (member := directory.member(one.node)) and member.is_in),
            key=lambda one: one.created_ms,
        )

    def access(self) -> dict[NodeId, Access]:
        """Return the settings of all machines that have terminals, as far as they concern this one."""
        me = self.terminals.context.me
        read = self._read(TERMINAL_ACCESS, AccessBody)
        found = {
            node: Access(body.allow, (me,) if me in body.answer_from or body.more else ()) for node, _, body, _ in read
        }
        return found | {me: self.terminals.access()}

    async def run(self) -> None:
        """Publish after each change, until cancelled."""
        while True:
            changed, wait_s = self.terminals.changed(), LOOK_S
            try:
                await self._publish()
            except MeshError as fault:
                _log.warning("terminals were not published: %s", fault.message)
                wait_s = RETRY_S
            await throttle(PAUSE_S)
            with trio.move_on_after(wait_s):
                await changed.wait()

    async def _publish(self) -> None:
        context, access = self.terminals.context, self.terminals.access()
        if "member" not in context.directory.me.roles or not context.directory.me.is_in:
            return
        settings = AccessBody(access.allow, access.answer_from[:ANSWERERS_MAX], len(access.answer_from) > ANSWERERS_MAX)
        await self._replace(TERMINAL_ACCESS, AccessBody, {_ACCESS_KEY: settings})
        published = {key: body for _, key, body, _ in self._read(TERMINAL, TerminalBody, context.me)}
        await self._replace(
            TERMINAL,
            TerminalBody,
            assign_keys(published, (body_of(one, self.redact) for one in self.terminals.local())),
        )

    async def _replace(self, kind: int, shape: type[_Body], wanted: Mapping[bytes, _Body]) -> None:
        context = self.terminals.context
        fresh = {
            key: body
            for _, key, body, at_ms in self._read(kind, shape, context.me)
            if abs(context.now_ms() - at_ms) < REFRESH_MS
        }
        for key, body in wanted.items():
            if fresh.get(key) != body:
                await self.records.publish(kind, key, self.sealer.seal(encode(body)))
        for entry in self.records.entries(kind, context.me):
            if entry.key not in wanted:
                await self.records.withdraw(kind, entry.key)
