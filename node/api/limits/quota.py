"""Connects the quota of the agents' logins to tasks, sessions, the inbox and ``hold status``."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path

import trio

from mesh.base.clock import read_clock
from mesh.base.crypto import digest
from mesh.base.errors import MeshError
from node.agents.catalog import CLAUDE
from node.api.limits.parts import LimitParts
from node.config.live import LiveSettings
from node.daemon.readers import make_brake_sealer
from node.limits.quota.logins import Logins
from node.limits.quota.resume import Resumer
from node.limits.quota.sources import SessionMeter, TaskMeter
from node.limits.quota.state_file import StateFile
from node.limits.quota.tracker import QuotaSettings, QuotaTracker
from node.sessions.status.summary import SessionBody
from node.supervisor import Supervisor, run_supervised
from node.tasks.agent.setup import installed
from node.tasks.state.brakes import Wait
from node.tasks.state.task import Task


def start_quota(parts: LimitParts, nursery: Supervisor) -> None:
    """Start measuring the quota, and add its brake."""
    node, context = parts.node, parts.node.runs.context
    key = digest(context.mesh, node.replica.me.owner, person=b"hivemesh-logins")
    logins = Logins(key, context.me, context.environment, partial(_folders, node.live))
    file = StateFile(f"{node.home.data_dir}/quota.json")
    tracker = parts.quota = QuotaTracker(file, logins, node.replica, make_brake_sealer(node.keyring, node.replica), node.journal, partial(_settings, node.live), read_clock)
    tracker.read_records()

    def brake(task: Task) -> Wait | None:
        why = tracker.why_wait(task.spec.agent.agent) if task.spec.agent else ""
        return Wait("quota", why) if why else None

    context.brakes.at_start.append(brake)
    context.brakes.quota_pct = tracker.tasks_pct
    context.brakes.status.append(lambda: {"quota": tracker.rows(), "unmeasured": tracker.unmeasured(tuple(installed(context)))})
    tracker.listeners.append(context.brakes.look_again)
    node.runs.queue.runner.meter = TaskMeter(context, tracker)
    node.live.on_reload(tracker.wake)
    parts.warnings.append(tracker.warnings)
    nursery.keep_running("the quota", tracker.run)
    resumer = Resumer(node.watcher, tracker, node.inbox.sessions.proposals, parts.say, partial(_is_held, parts))
    nursery.start_soon(_run_sessions, parts, SessionMeter(node.watcher, tracker), resumer)


def _settings(live: LiveSettings) -> QuotaSettings:
    now = live.current
    pause_pct = {"5h": now.limits_quota_pause_5h_percent, "7d": now.limits_quota_pause_7d_percent} if now.limits_quota_brake else {}
    return QuotaSettings(pause_pct, now.limits_quota_fresh_s * 1000, now.limits_resume)


def _folders(live: LiveSettings, agent: str) -> Sequence[Path]:
    return live.current.sessions_claude_dir if agent == CLAUDE else live.current.sessions_codex_dir


def _is_held(parts: LimitParts, body: SessionBody) -> bool:
    try:
        return bool(parts.pauses.damaged or parts.pauses.of(body.agent, body.session) or parts.node.runs.context.store.hold_on(body.project))
    except MeshError:
        return True


async def _run_sessions(parts: LimitParts, meter: SessionMeter, resumer: Resumer) -> None:
    """Read the sessions' quota and let them go on, after each change of the sessions, the brakes or the settings."""
    due = trio.Event()

    def wake() -> None:
        due.set()

    async def follow_sessions() -> None:
        with parts.node.watcher.changes() as changes:
            async for _ in changes:
                wake()

    async def follow_brakes() -> None:
        while True:
            await parts.node.runs.context.brakes.changed().wait()
            wake()

    async def look() -> None:
        nonlocal due
        while True:
            due = trio.Event()
            await meter.read()
            await resumer.look()
            await due.wait()

    parts.node.live.on_reload(wake)
    parts.pauses.listeners.append(wake)
    async with trio.open_nursery() as nursery:
        for run in (follow_sessions, follow_brakes, look):
            nursery.start_soon(run_supervised, "the quota", run)
