"""Declaration of the metrics, and the reading of the node's numbers for ``/metrics`` and ``hivemesh self metrics``."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import trio

from mesh.base.clock import read_clock
from mesh.base.db import Connection
from mesh.base.names import base32
from node import VERSION
from node.base import replies
from node.base.agents.registry import names_with
from node.base.features import Feature, Node
from node.base.home.files import DATABASES
from node.base.home.log import BACKUPS
from node.base.journal.store import Entry
from node.base.messages.hold import SCOPES
from node.base.messages.tasks import WaitingBody
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.base.system.free_space import free_bytes
from node.coordination.claims.feature import CLAIMS
from node.coordination.mail.feature import MAIL
from node.inbox.feature import INBOX
from node.limits.quota.feature import QUOTA
from node.limits.spend import store as spend_store
from node.limits.spend.feature import SPEND
from node.machines.feature import MACHINES
from node.sessions.feature import FLEET
from node.tasks.feature import TASKS
from node.tasks.state.task import FINAL, REQUESTED
from node.web.metrics.series import Values, add

_VERIFIERS = {"model": "model", "agent": "agent", "review": "agent"}


FINISHED_MAX = 50
"""Finished jobs that are counted, the newest, as ``job list`` shows them."""
_LISTED = """
    WITH listed(summary) AS (
        SELECT CAST(summary AS TEXT) FROM job WHERE ended_ms IS NULL
        UNION ALL SELECT * FROM (SELECT CAST(summary AS TEXT) FROM job WHERE ended_ms IS NOT NULL ORDER BY ended_ms DESC LIMIT ?)
    ), readable AS MATERIALIZED (SELECT summary FROM listed WHERE json_valid(summary))
    SELECT 'hivemesh_jobs', summary ->> 'state', count(*) FROM readable GROUP BY 2
    UNION ALL SELECT 'hivemesh_job_steps', value ->> 'state', count(*) FROM readable, json_each(summary, '$.steps') WHERE type = 'object' GROUP BY 2
"""  # noqa: E501


STORES = tuple(name.removesuffix(".db") for name in DATABASES)
PEER_CHARS = 8


@dataclass(frozen=True, slots=True)
class MetricHandlers:
    """Collects the samples at each scrape; only ``counted`` is kept in between."""

    node: Node
    counted: Values = field(default_factory=dict)

    async def body(self) -> bytes:
        """Return the text of ``/metrics``.

        Raises:
            Damaged, OurFault: A database cannot be read.
        """
        values = {name: dict(samples) for name, samples in self.counted.items()}
        for collect in (self._machines, self._work, self._limits, self._disk, partial(count_coordination, self.node)):
            collect(values)
            await trio.lowlevel.checkpoint()
        return await trio.to_thread.run_sync(_render, values)

    async def metrics(self, call: Call) -> replies.MetricsText:
        """Return the same text to a command."""
        call.check_read(None, "the use of the whole fleet")
        return {"text": (await self.body()).decode()}

    def _machines(self, values: Values) -> None:
        machines = self.node.get(MACHINES)
        add(values, "hivemesh_build_info", VERSION)
        add(values, "hivemesh_warnings", amount=len(machines.warnings()))
        for member in machines.replica.members():
            if not machines.forgotten.hides(member):
                add(values, "hivemesh_machines", member.state)
        for node, held in machines.overlay.links.items():
            kind = "direct" if held.is_direct else "circuit"
            add(values, "hivemesh_links", kind)
            if held.link.rtt_ms is not None:
                add(
                    values,
                    "hivemesh_link_round_trip_seconds",
                    base32(node)[:PEER_CHARS],
                    kind,
                    amount=round(held.link.rtt_ms / 1000, 6),
                )

    def _work(self, values: Values) -> None:
        node, now_ms = self.node, read_clock().wall_ms
        me, items = base32(node.replica.me.node), [item.body for item in node.get(INBOX).core.items()]
        for row in self.node.get(FLEET).rows():
            if not row["stale"]:
                add(values, "hivemesh_sessions", "here" if row["node"] == me else "elsewhere", row["status"])
        for item in items:
            add(values, "hivemesh_inbox_items", item.kind)
        add(values, "hivemesh_inbox_oldest_age_seconds", amount=longest_wait_ms(items, now_ms) / 1000)
        for (side, state), count in node.get(TASKS).context.store.count_by_state().items():
            add(values, "hivemesh_tasks", side, state, amount=count)
        node.databases["tasks.db"].read(partial(count_jobs, values=values))
        add(values, "hivemesh_task_slots", amount=node.get(TASKS).context.settings.slots)
        for event, count in node.journal.counts.items():
            add(values, "hivemesh_events_total", event, amount=count)

    def _limits(self, values: Values) -> None:
        ledger, quota = self.node.get(SPEND).ledger, self.node.get(QUOTA)
        for where in ("here", "elsewhere"):
            micro, tokens = ledger.database.read(spend_store.totals, here=where == "here")
            add(values, "hivemesh_cost_usd_total", where, amount=micro / 1_000_000)
            add(values, "hivemesh_tokens_total", where, amount=tokens)
        add(values, "hivemesh_cost_incomplete", amount=1 if ledger.period("week").unpriced else 0)
        rows: list[dict[str, Any]] = quota.rows()
        fullest = {
            (row["agent"] if row["agent"] in names_with("extras") else None, row["window"]): row
            for row in sorted(rows, key=lambda row: row["used_pct"])
        }
        for labels, row in fullest.items():
            add(values, "hivemesh_quota_used_ratio", *labels, amount=row["used_pct"] / 100)
            add(values, "hivemesh_quota_braked", *labels, amount=row["braked_until"] is not None)
        for hold in self.node.get(TASKS).context.store.holds().in_force:
            add(values, "hivemesh_holds", SCOPES.get(hold.scope))

    def _disk(self, values: Values) -> None:
        home = self.node.home
        files = {name: [f"{home.data_dir}/{name}.db{ending}" for ending in ("", "-wal")] for name in STORES}
        files["log"] = [f"{home.log_file}{ending}" for ending in ("", *(f".{number + 1}" for number in range(BACKUPS)))]
        for name, paths in files.items():
            for path in paths:
                with suppress(OSError):
                    add(values, "hivemesh_store_bytes", name, amount=os.stat(path).st_size)
        add(values, "hivemesh_disk_free_bytes", amount=free_bytes(home.tasks_dir))


def _render(values: Values) -> bytes:
    from node.web.metrics.exposition import render

    return render(values)


def count_coordination(node: Node, values: Values) -> None:
    """Add the numbers of roles, mail and claims, without loading any of them."""
    me = base32(node.replica.me.node)
    for row in node.get(FLEET).rows():
        if row.get("role") and row["status"] != "ended" and not row["stale"]:
            add(values, "hivemesh_roles", "here" if row["node"] == me else "elsewhere")
    if mail := node.find(MAIL):
        add(
            values,
            "hivemesh_mail_unread",
            amount=mail.database.read(
                lambda connection: connection.execute("SELECT count(*) FROM mail WHERE unread IS NOT NULL").get
            ),
        )
    if claims := node.find(CLAIMS):
        add(values, "hivemesh_soft_claims", amount=len(claims.claims.here()))


def longest_wait_ms(items: Iterable[WaitingBody], now_ms: int) -> int:
    """Return the age of the oldest item that keeps work waiting. An outsider must not set off the owner's alerts."""
    own = (item for item in items if not (item.of_session and item.of_session.from_outsider))
    return max([0, *(now_ms - item.since_ms for item in own if item.kind != "proposal")])


def count_jobs(connection: Connection, values: Values) -> None:
    """Add the listed jobs and their steps by state, from their stored rows so that the jobs' code is not loaded."""
    for name, state, count in connection.execute(_LISTED, (FINISHED_MAX,)):
        add(values, name, state, amount=count)


def count_event(values: Values, entry: Entry) -> None:
    """Count an event of the journal. The counts are kept in memory, so deleting old history lowers none."""
    kind, _, state = entry.event.partition(".")
    field = entry.fields.get
    if kind == "task" and field("moved"):  # A move neither ends a task nor retries it.
        return
    if entry.event == "gate.decided":
        add(values, "hivemesh_gate_decisions_total", field("verdict") or "none", field("source") or "none")
    elif kind == "task" and state in FINAL:
        add(values, "hivemesh_tasks_ended_total", field("side"), state)
    elif entry.event == "task.queued" and field("side") == REQUESTED and field("attempt") != 1:
        add(values, "hivemesh_task_retries_total")
    elif entry.event == "job.retried":
        add(values, "hivemesh_job_retries_total")
    elif entry.event == "job.checked":
        add(values, "hivemesh_verdicts_total", _VERIFIERS.get(str(field("kind")), "run"), field("verdict"))


def _open(node: Node, nursery: Supervisor) -> MetricHandlers:
    handlers = MetricHandlers(node)
    node.journal.observers.append(partial(count_event, handlers.counted))
    return handlers


METRICS: Feature[MetricHandlers] = Feature(
    "metrics", _open, operations=(Operation(replies.SELF_METRICS, "metrics", agents="allowed"),)
)
