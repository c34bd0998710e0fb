"""Main pane with the mail, the roles and the claims of all own machines."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Any

from mesh.base.errors import Usage
from mesh.base.ids import short_session
from mesh.base.printable import escaped_exactly
from node.base import replies
from node.base.operations.unheard import away_names
from node.cli.commands.mail.role import address_of
from node.cli.names.targets import split_machine, targets_of
from node.cli.table import Column, local_time
from node.cli.tui.client import NodeClient
from node.cli.tui.keys import Command
from node.cli.tui.panes.line_view import BOLD, DIM, Line
from node.cli.tui.panes.pane import Act, ListPane, field_lines
from node.cli.tui.tree import in_words

MESSAGES_MAX = 100
"""Open messages that are listed, and as many that were sent from here; ``mail --all`` has more."""
TABS = ("messages", "roles", "claims")
_EMPTY = {
    "messages": "No mail. i writes a message.",
    "roles": "No roles. The menu of a session sets one.",
    "claims": "No claims. An agent's edits take them.",
}
_HEADS = {
    "messages": (Column("STATE"), Column("FROM", 2, 8), Column("TO", 0, 8), Column("KIND", 3), Column("TEXT", 0, 12)),
    "roles": (Column("ROLE", 0, 12), Column("MACHINE", 0, 8), Column("SESSION", 2), Column("STATUS"), Column("BY", 1)),
    "claims": (
        Column("PATHS", 0, 16),
        Column("HOLDER", 0, 8),
        Column("MODE", 1),
        Column("STATE", 2),
        Column("PROJECT", 3, 8),
    ),
}

Row = Mapping[str, Any]


def _who(party: Row) -> str:
    """Name a sender, reader or holder; a role cannot be ``person``."""
    own = {"person": "person", "node": "hivemesh"}.get(party.get("kind", ""))
    return own or party["role"] or (party["session"] or party.get("task") or "person")[:8]


def _to(message: Row) -> str:
    return str(message["to"][:8] if message["to_session"] else message["to"])


def _cells(tab: str, row: Row) -> tuple[object, ...]:
    if tab == "messages":
        return row["state"], _who(row["from"]), _to(row), row["kind"], " ".join(row["text"][:200].split())
    if tab == "roles":
        return (
            address_of(row),
            row["name"],
            row["session"] and short_session(row["session"]),
            "away" if row["stale"] else in_words(row["status"] or "") or None,
            row["by"],
        )
    return " ".join(row["paths"]), _who(row), row["mode"], row["state"], row["project"]


def _quoted(text: str | None) -> list[Line]:
    return [Line(escaped_exactly(line), head="  ") for line in text.expandtabs(4).split("\n")] if text else []


def _times(row: Row, **names: str) -> list[tuple[str, object]]:
    return [(head, row[name] and local_time(row[name])) for head, name in names.items()]


def _details(tab: str, row: Row) -> list[Line]:
    if tab == "roles":
        fields = [
            ("machine", row["name"]),
            ("session", row["session"] or "none yet; its mail waits"),
            ("agent", row["agent"]),
            ("folder", row["cwd"]),
        ]
        return [Line(address_of(row), BOLD), *field_lines([*fields, *_times(row, since="since")])]
    if tab == "claims":
        fields = [
            ("paths", row["paths"]),
            ("project", row["project"]),
            ("branch", row["branch"]),
            ("token", row["token"]),
            ("claim", row["claim"] and row["claim"][:12]),
        ]
        title = Line(f"{row['mode']} claim of {_who(row)} on {row['name']}", BOLD)
        return [title, *field_lines([*fields, *_times(row, since="since", until="expires_at")]), *_quoted(row["why"])]
    times = _times(row, sent="created_at", arrived="arrived_at", shown="shown_at", taken="taken_at", ended="ended_at")
    fields = [
        ("state", row["state"]),
        ("reason", row["reason"]),
        ("reader", row["by"] and f"{_who(row['by'])} on {row['by']['name']}"),
        *times,
        ("id", row["message"][:12]),
    ]
    title = Line(f"{row['kind']} from {_who(row['from'])} on {row['from']['name']} to {_to(row)}", BOLD)
    return [
        title,
        *_quoted(row["text"]),
        *field_lines(fields),
        *([Line("result", DIM)] if row["result"] else []),
        *_quoted(row["result"]),
    ]


class MailPane(ListPane):
    """Messages, roles and claims as three tabs. Looking at a message does not count as reading it."""

    DEFAULT_CSS = "MailPane > .list { max-height: 45%; }"

    READ_S = 2.0
    """Time between two readings of the tab's list."""

    def __init__(self, client: NodeClient) -> None:
        super().__init__(client)
        self._tab = TABS[0]
        self._rows: dict[str, Row] | None = None
        self._unheard: list[str] = []

    async def follow(self) -> None:
        """Read the tab's list."""
        self._rows, self._unheard = await self._read()
        self.set_trouble(self.unheard_note(self._unheard, self._tab))
        self.draw()

    async def _read(self) -> tuple[dict[str, Row], list[str]]:
        call = self.client.call
        if self._tab == "roles":
            return {
                f"{row['node']} {address_of(row)} {row['session']} {row['by']}": row
                for row in await call("mail.role.list")
            }, away_names(await call(replies.PEERS, {"members": True}))
        if self._tab == "claims":
            found = await call("claim.list")
            return {
                row["claim"] or f"{row['node']} {row['session']} {row['paths']}": row for row in found["claims"]
            }, found["unheard"]
        sent, found = (
            await call("mail.list.sent", {"limit": MESSAGES_MAX}),
            await call("mail.read", {"all": True, "peek": True, "limit": MESSAGES_MAX}),
        )
        messages = sorted((*found["messages"], *sent["messages"]), key=lambda row: row["created_at"], reverse=True)
        return {row["message"]: row for row in messages}, found["unheard"]

    def draw(self) -> None:
        """Show the tab."""
        rows = self._rows or {}
        self.set_tabs(TABS, self._tab)
        self.entries.display = bool(rows)
        self.entries.show(self.table(_HEADS[self._tab], [_cells(self._tab, row) for row in rows.values()], rows))
        row = rows.get(str(self.entries.item))
        self.show_detail(
            self.entries.item,
            _details(self._tab, row)
            if row
            else [Line("reading…" if self._rows is None else "" if self._unheard else _EMPTY[self._tab], DIM)],
        )

    def commands(self) -> Iterator[Command]:
        """Act on the chosen row as it is now, write, or change the tab."""
        if row := (self._rows or {}).get(str(self.entries.item)):
            yield from self._message_commands(row) if self._tab == "messages" else self._holder_commands(row)
        ask = partial(
            self.ask_text,
            "to which role, session or terminal?",
            lambda to: self._write(to, to.strip()) if to.strip() else None,
        )
        yield Command("say", "Write a new message", ask, "write")
        yield from self.tab_commands(TABS, self._tab, self._go_to)

    def _message_commands(self, row: Row) -> Iterator[Command]:
        if sender := row["from"]["session"]:
            yield Command("enter", "Reply", partial(self._write, _who(row["from"]), sender), "reply")
        what = f"mark this message to {_to(row)} as done"
        done = partial(self._confirm, what, "mail.ack", {"message": row["message"]})
        yield Command("kill", "Mark it as done", done, "done")

    def _holder_commands(self, row: Row) -> Iterator[Command]:
        if row["session"]:
            go = Act("open", {"node": row["node"], "session": row["session"]})
            yield Command("enter", "Open its session", partial(self.post_message, go), "open")
        if self._tab == "claims":
            free = partial(self._confirm, f"free the claim of {_who(row)}", "claim.remove", {"claim": row["claim"]})
        else:
            role = address_of(row)
            free = partial(self._confirm, f"free {role}", "mail.role.free", {"role": role})
            yield Command("say", f"Write to {role}", partial(self._write, role, role), "write")
        yield Command("kill", "Free it", free, "free")

    def _go_to(self, tab: str) -> None:
        self._tab = tab
        self._rows = None
        self.entries.rewind()
        self.draw()
        self.reload()

    def _confirm(self, what: str, operation: str, args: Mapping[str, object]) -> None:
        async def work() -> None:
            await self.client.call(operation, args)
            self.reload()

        self.confirm(f"{what}?", partial(self.start, work))

    async def _address(self, typed: str) -> str:
        """Return the session of the terminal that a text names, as NAME or MACHINE:NAME; a role of that name wins."""
        machine, name = split_machine(typed)
        rows = await self.client.call(replies.FLEET, {"own": True, "without_git": True})
        running = targets_of(row for row in rows if row["status"] != "ended")
        found = [one for one in running if one.has_name(name) and (not machine or one.is_on(machine))]
        if not found or any(row["role"] == typed for row in await self.client.call("mail.role.list")):
            return typed
        if len(found) > 1:
            raise Usage(f"several terminals are called {name}", hint=f"name one, such as {found[0].machine}:{name}")
        if found[0].session is None:
            raise Usage(f"no agent's session runs in the {found[0].label}")
        return found[0].session

    def _write(self, to: str, address: str) -> None:
        async def send(text: str) -> None:
            found = await self.client.call("mail.send", {"to": await self._address(address), "text": text})
            self.tell(
                f"{found['state']}: your message to {_to(found)}" + (f": {found['reason']}" if found["reason"] else "")
            )
            self.reload()

        self.ask_text(f"message to {to}:", lambda text: self.start(partial(send, text)) if text.strip() else None)
