"""Idle work: the table ``[idle]`` of a task file, and the decision when its job may run. No I/O."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Literal

from msgspec import Struct

from mesh.base.errors import Usage
from mesh.base.quantities import parse_duration_s
from node.jobs.plan.document import read_document_untrusted

_EXAMPLE = 'write [idle] with after = "15m", usd = 5, slots = 2, power = "mains" or "any", quota_left = 50'


class IdleTerms(Struct, frozen=True):
    """The terms on which idle work runs.

    Attributes:
        after_s: Time without a sign of the person.
        usd: Budget of the job.
        slots: Steps that run at one time.
        quota_left: Percentage of each agent's quota that must be left.
    """

    after_s: int = 900
    usd: float = 5
    slots: int = 2
    power: Literal["mains", "any"] = "mains"
    quota_left: int = 50


class IdleState(Struct, frozen=True):
    """The stored idle work of a machine.

    Attributes:
        text: The file as the person saw it; later changes of the file do not count.
        since_ms: Time at which it was switched on, which counts as a sign of the person.
        begun_ms: Time of the last attempt to start its job.
        trouble: Reason why that attempt failed.
    """

    file: str = ""
    cwd: str = ""
    text: str = ""
    terms: IdleTerms = IdleTerms()
    is_on: bool = False
    since_ms: int = 0
    begun_ms: int = 0
    job: str = ""
    trouble: str = ""


@dataclass(frozen=True, slots=True)
class Facts:
    """The circumstances at one moment.

    Attributes:
        sign_ms: The last sign of the person on any machine that was heard.
        quota_used: The highest used percentage of a quota; 0 without a reading.
    """

    now_ms: int
    sign_ms: int
    on_battery: bool = False
    quota_used: int = 0


def _number(table: dict[str, object], name: str, default: float, low: float, high: float) -> float:
    value = table.get(name, default)
    if (
        isinstance(value, bool)
        or not isinstance(value, (int, float))
        or not low <= value <= high
        or (name != "usd" and value != math.floor(value))
    ):
        raise Usage(f"idle.{name} must be a {'whole ' * (name != 'usd')}number from {low} to {high}", hint=_EXAMPLE)
    return value


def parse_terms_untrusted(data: bytes, source: str = "idle.toml") -> IdleTerms:
    """Read the terms in a task file, TOML or JSON; without the table they are the defaults.

    Raises:
        Usage: The file or the table is invalid.
    """
    value, usual = read_document_untrusted(data, source).value, IdleTerms()
    table = value.get("idle", {}) if isinstance(value, dict) else {}
    if not isinstance(table, dict):
        raise Usage("idle must be a table", hint=_EXAMPLE)
    if unknown := sorted(table.keys() - {"after", "usd", "slots", "power", "quota_left"}):
        raise Usage(f"{unknown[0][:40]!r} is not a key of [idle]", hint=_EXAMPLE)
    if (power := table.get("power", usual.power)) not in ("mains", "any"):
        raise Usage("idle.power must be mains or any", hint=_EXAMPLE)
    return IdleTerms(
        max(1, parse_duration_s(str(table.get("after", "15m")))),
        _number(table, "usd", usual.usd, 0.01, 10_000),
        int(_number(table, "slots", usual.slots, 1, 32)),
        power,
        int(_number(table, "quota_left", usual.quota_left, 0, 100)),
    )


def why_held(state: IdleState, facts: Facts) -> str:
    """Say why no step of idle work may start now; empty if one may."""
    terms = state.terms
    if not state.is_on:
        return "idle work is off"
    if facts.now_ms - max(facts.sign_ms, state.since_ms) < 1000 * terms.after_s:
        return "idle work waits until you are away"
    if terms.power == "mains" and facts.on_battery:
        return "idle work waits for mains power"
    return (
        f"idle work waits until {terms.quota_left} % of the quota is left"
        if 100 - facts.quota_used < terms.quota_left
        else ""
    )


def why_no_new_job(state: IdleState, facts: Facts, job_state: str) -> str:
    """Say why no new job may start; there is one for each absence, and none while the last one is unfinished or its
    result waits.
    """
    if job_state == "ready":
        return "the result of its last job waits for you"
    if job_state not in ("", "accepted", "discarded", "failed", "cancelled"):
        return why_held(state, facts) or "its job is under way"
    return why_held(state, facts) or (
        "it has had its turn in this absence" if state.begun_ms > max(facts.sign_ms, state.since_ms) else ""
    )
