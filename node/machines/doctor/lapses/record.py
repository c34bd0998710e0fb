"""The stored record of each agent: its lapses since the person last dismissed them, and its last obeyed denial."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Literal

import msgspec
from msgspec.structs import replace

from mesh.base.clock import shown_time
from node.base.agents.formats import sessions_of
from node.base.agents.registry import get_agent, names_with, plugin_of, title_of
from node.base.home.paths import Home
from node.base.storage.state_file import StateFile

LAPSES_MAX = 20
"""Sessions that are kept for each agent and kind of lapse; later ones are not counted."""
EXCUSED_MAX = 100
"""Running sessions of an agent whose lapses stay dismissed; beyond it the oldest is reported again."""

Kind = Literal["disobeyed", "unguarded"]


class Lapse(msgspec.Struct, frozen=True):
    """A session in which a call ran although it was denied (``disobeyed``), or without its hook (``unguarded``)."""

    kind: Kind
    session: str
    at_ms: int
    project: str = ""
    folder: str = ""
    needs_restart: bool = False  # It was open during the setup.


class AgentRecord(msgspec.Struct, frozen=True):
    """One agent's lapses and its last obeyed denial.

    Attributes:
        lapses: In the order in which they were noticed.
        dismissed_ms: Calls before this time are not reported again.
        excused: Sessions that were running unguarded then; their later calls are no news.
        obeyed_ms: Time of the last denial that it obeyed; 0 if none was seen.
        obeyed_version: Its version then; empty if unknown.
    """

    lapses: tuple[Lapse, ...] = ()
    dismissed_ms: int = 0
    excused: tuple[str, ...] = ()
    obeyed_ms: int = 0
    obeyed_version: str = ""


Records = dict[str, AgentRecord]


def open_records(home: Home) -> StateFile[Records]:
    """Read the records by agent; only the node writes them."""

    def decode(fields: dict[str, Any]) -> Records:
        stored = msgspec.convert(fields["agents"], Records)
        return {agent: record for agent, record in stored.items() if agent in names_with("hook")}

    def encode(records: Records) -> dict[str, Any] | None:
        return {"agents": msgspec.json.decode(msgspec.json.encode(records))} if records else None

    return StateFile(f"{home.data_dir}/lapses.json", {}, decode, encode)


def with_lapse(record: AgentRecord, lapse: Lapse, now_ms: int) -> AgentRecord:
    """Add a lapse, unless it is known or was dismissed."""
    # A dismissal in the future comes from a clock that was set back, and must not hide what happens now.
    is_dismissed = lapse.at_ms <= record.dismissed_ms <= now_ms or lapse.session in record.excused
    if lapse.kind == "unguarded" and is_dismissed:
        return record
    sessions = [known.session for known in record.lapses if known.kind == lapse.kind]
    if lapse.session in sessions or len(sessions) >= LAPSES_MAX:
        return record
    return replace(record, lapses=(*record.lapses, lapse))


def dismissed(record: AgentRecord, running: Iterable[str], now_ms: int) -> AgentRecord:
    """Drop the lapses; ``running`` are the sessions that still run unguarded."""
    return replace(record, lapses=(), dismissed_ms=now_ms, excused=tuple(running)[:EXCUSED_MAX])


def worst(lapses: Sequence[Lapse]) -> Lapse:
    """Return the lapse that stands for all: the first denial that was ignored, or else the first."""
    return min(lapses, key=lambda lapse: lapse.kind != "disobeyed")


def likely_causes(agent: str) -> str:
    """List the usual reasons for which a call of an agent runs without its hook."""
    record = get_agent(agent)
    causes = []
    if record.hookless_commands:
        example = record.hookless_commands[0].partition("|")[0]
        causes.append(f"it was started without hooks, as by `{example}`")
    causes.append("its settings switched the hooks off")
    if plugin_of(agent).trust:
        causes.append("the hooks were not trusted")
    causes.append("the session began before the plugin was installed")
    causes.append("HiveMesh or its Python was gone")
    return "; ".join(causes)


def describe(agent: str, lapses: Sequence[Lapse]) -> str:
    """Say in one line what happened in an agent's sessions."""
    parts = []
    for kind, what in (("disobeyed", "ran a call although it was denied"), ("unguarded", "ran unguarded")):
        alike = [lapse for lapse in lapses if lapse.kind == kind]
        if not alike:
            continue
        text = f"{what} in session {alike[0].session[: sessions_of(agent).id_chars]} at {shown_time(alike[0].at_ms)}"
        if len(alike) > 1:
            text += f" and in {'at least ' if len(alike) >= LAPSES_MAX else ''}{len(alike) - 1} more"
        parts.append(text)
    return f"{title_of(agent)} {', and '.join(parts)}"
