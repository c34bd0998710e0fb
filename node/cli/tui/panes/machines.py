"""Main pane with this machine and the others: state, link, round trip and quotas."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from node.base import replies
from node.cli.commands.machine.command import PEERS_HEADS, peer_cells
from node.cli.console import age
from node.cli.table import local_time
from node.cli.tui.client import NodeClient
from node.cli.tui.panes.line_view import BOLD, DIM, YELLOW, Line
from node.cli.tui.panes.pane import ListPane, field_lines

BAR_CELLS = 10
_WINDOWS = {"5h": "5 hours", "7d": "week"}


def quota_lines(quota: Mapping[str, Any], machine: str | None) -> list[Line]:
    """Format the quotas that a machine has measured; without a machine all, with the notes about this one."""
    lines = []
    for login in quota["logins"]:
        if machine is not None and machine not in login["machines"]:
            continue
        name = f" ({login['name']})" if login["name"] else ""
        lines.append(Line(f"Quota of {login['title']}{name} on {', '.join(login['machines'])}"))
        for window in login["windows"]:
            used_pct = window["used_pct"]
            filled = used_pct * BAR_CELLS // 100
            reset = f", resets {local_time(window['resets_at'])}" if window["resets_at"] else ""
            text = f"{'█' * filled}{'░' * (BAR_CELLS - filled)} {used_pct}%{reset}"
            head = f"  {_WINDOWS.get(window['window'], window['window']):<9}"
            lines.append(Line(text, YELLOW if used_pct >= 80 else "", head=head))
    if machine is None:
        lines += [Line(note, DIM, hang="  ") for note in quota["notes"]]
    return lines


class MachinesPane(ListPane):
    """The machines of the mesh, this one first."""

    HINTED = ("pair",)

    READ_S = 2.0
    """Time between two readings of the machines."""

    def __init__(self, client: NodeClient) -> None:
        super().__init__(client)
        self._status: dict[str, Any] = {}
        self._rows: list[replies.Peer] = []
        self._quota: dict[str, Any] = {"logins": [], "notes": []}

    async def follow(self) -> None:
        """Read the machines."""
        status = await self.client.call(replies.STATUS)
        peers = await self.client.call(replies.PEERS, {"members": True, "load": True})
        self._quota = await self.client.call("quota")
        own: Any = {
            **status["node"],
            "node": status["node"]["id"],
            "mine": True,
            "roles": status["mesh"]["roles"],
            "addresses": status["advertise"] or status["listen"],
        }
        own |= {"state": "here", "link": None, "rtt_ms": None, "last_seen_s": None}
        self._status, self._rows = dict(status), [own, *peers]
        self.set_trouble("")
        self.draw()

    def draw(self) -> None:
        """Show the table and the chosen machine."""
        linked = sum(row["link"] is not None for row in self._rows)
        self.set_title("Machines", f"{linked} of {len(self._rows) - 1} others linked" if len(self._rows) > 1 else "")
        if not self._rows:
            return
        nodes = [row["node"] for row in self._rows]
        styles = ["" if row["state"] in ("here", "live") else DIM for row in self._rows]
        self.entries.show(self.table(PEERS_HEADS, list(map(self._cells, self._rows)), nodes, styles))
        chosen = next(row for row in self._rows if row["node"] == self.entries.item)
        self.show_detail(chosen["node"], self._details(chosen))

    def _cells(self, row: replies.Peer) -> tuple[object, ...]:
        state, _, *others = peer_cells(row)
        return state, self.machine_name(row), *others

    def _details(self, row: replies.Peer) -> list[Line]:
        status, here = self._status, row is self._rows[0]
        fields: list[tuple[str, object]] = [
            (head.head.lower(), cell) for head, cell in zip(PEERS_HEADS, peer_cells(row), strict=True)
        ][2:]
        fields = [(head, f"{cell} ago" if head == "seen" else cell) for head, cell in fields if cell != "-"]
        fields += [("via", link["via"]) for link in status["links"] if link["node"] == row["node"]]
        if here:
            uptime = age(status["node"]["uptime_s"])
            fields += [("up for", uptime), ("runs", status["runs"]), ("sandbox", status.get("sandbox"))]
        warnings = dict.fromkeys(status["warnings"] if here else ())
        notes = ["No other machine is paired yet. Press A on both to pair one."] if len(self._rows) == 1 else []
        title = Line(f"{self.machine_name(row)}, {'this machine' if here else row['state']}", BOLD)
        return [
            title,
            *(Line(f"warning: {text}", YELLOW, hang="  ") for text in warnings),
            *quota_lines(self._quota, None if here else row["name"]),
            *field_lines([*fields, ("fingerprint", row["fingerprint"])]),
            *(Line(note, YELLOW, hang="  ") for note in notes),
        ]
