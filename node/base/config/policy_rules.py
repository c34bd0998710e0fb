"""Lines of a worker's policy: they state who may run what here, and within which limits.

A line has the same text in ``config.toml``, in an answer with ``--always`` and in a refusal::

    allow owner=ben~7f3k...2q project=shop network=off timeout=1h

The first line that matches a request decides. A line must name a person or a role. Repository, project and agent are
claims of the requester, so they can restrict a line but not replace the person. A person is identified by id: anyone
who makes a certificate chooses a name, so a name that is free again could later belong to somebody else
(docs/internals/threats.md).
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Annotated, Literal

from mesh.base.codec import Range, Size
from mesh.base.errors import Usage
from mesh.base.names import ID_BYTES, OwnerId, base32, typed_project, unbase32
from mesh.base.ports import Member
from mesh.base.printable import duration
from mesh.base.quantities import parse_duration_s, plain_usd
from mesh.records.certificates import nobody
from node.base.config.gate_rules import quoted
from node.base.config.project_names import names_of
from node.base.messages.tasks import NO_LIMIT_S, TIMEOUT_S_MAX, TaskSpec

LINES_MAX = 64
"""Lines of one policy; a policy with more is an invalid setting."""
LINE_BYTES_MAX = 400
"""Longest policy line; a longer one is an invalid setting."""
COST_CENTS_MAX = 10_000_000
"""Highest cost limit that a policy line can set for an agent, in hundredths of a dollar; a higher one is an invalid
setting.
"""
ROLES = ("member", "worker", "relay", "admin", "viewer")
NETWORKS = ("off", "on", "host")
"""Network settings, from the most restricted to the least."""
NONE = "none"
"""Value of ``repository`` or ``agent`` in a policy line that matches only tasks without one."""

Decision = Literal["allow", "ask", "deny"]


@dataclass(frozen=True, slots=True)
class TaskCaps:
    """Limits of one task in addition to the machine's settings. They are part of the request that a person approves,
    and are stored with the task.

    Attributes:
        sandbox: The task must run in a sandbox.
        network: The widest network it gets; empty applies the settings.
        timeout_s: Its longest run time; 0 applies the settings.
        cost_cents: Highest cost of an agent, in hundredths of a dollar; 0 sets no limit.
        lend_key: Another user's agent may use this machine's login.
    """

    sandbox: bool = False
    network: Annotated[str, Size(0, 8)] = ""
    timeout_s: Annotated[int, Range(0, TIMEOUT_S_MAX)] = 0
    cost_cents: Annotated[int, Range(0, COST_CENTS_MAX)] = 0
    lend_key: bool = False

    def network_of(self, setting: str) -> str:
        """Return the network of a task: the more restricted one of the machine's setting and this limit."""
        return min(setting, self.network or setting, key=NETWORKS.index)

    def limit_s(self, *limits_s: int) -> int:
        """Return the run time of a task: the shortest of some limits and this one, in seconds."""
        return min(*limits_s, self.timeout_s or NO_LIMIT_S)


NO_CAPS = TaskCaps()


@dataclass(frozen=True, slots=True)
class PolicyRule:
    """A parsed policy line.

    Attributes:
        owner: The person it applies to, or None if it names a role.
        role: Role of the requesting machine, or empty.
        repository: 16 bytes; empty matches tasks without a repository, None matches all.
        project: Project name as claimed by the requester, or None for all.
        agent: Name of an agent; empty matches commands, None matches both.
        text: The line as in the file.
    """

    decision: Decision
    owner: OwnerId | None
    role: str
    repository: bytes | None
    project: str | None
    agent: str | None
    caps: TaskCaps
    text: str

    def __str__(self) -> str:
        return self.text

    @property
    def narrowed(self) -> bool:
        """True if it applies only to some of a machine's tasks."""
        return (self.repository, self.project, self.agent) != (None, None, None)

    def concerns(self, requester: Member) -> bool:
        """Check whether it applies to any task of a machine.

        Only an admin vouches for a role. So an ``allow`` line for a role does not apply to a machine whose owner is
        unproven.
        """
        if self.owner is not None:
            return self.owner == requester.owner
        return self.role in requester.roles and (self.decision != "allow" or requester.owner != nobody(requester.node))

    def matches(self, requester: Member, spec: TaskSpec, other_names: Sequence[str] = ()) -> bool:
        """Check whether it applies to a request; only caution holds under the other names of its repository."""
        names = names_of(spec.project) if self.repository else (spec.project,)
        if self.decision != "allow":
            names = (*names_of(spec.project), *other_names)
        return (
            self.concerns(requester)
            and self.repository in (None, spec.repository or b"")
            and self.project in (None, *names)
            and self.agent in (None, spec.agent.agent if spec.agent else "")
        )


def person_text(name: str, owner: OwnerId) -> str:
    """Format a person as name and id, ``ben~`` and the whole id, readable for users and unique for this machine."""
    return f"{name}~{base32(owner)}"


def write_line(
    decision: Decision, person: str, narrowing: Sequence[tuple[str, str]] = (), caps: TaskCaps = NO_CAPS
) -> str:
    """Format a policy line.

    Args:
        decision: Decision of the line.
        person: Person from :func:`person_text`.
        narrowing: ``repository``, ``project`` and ``agent``, each with its value.
        caps: Limits of the tasks that it allows.
    """
    words = [("owner", person), *narrowing]
    words += [("sandbox", "required")] * caps.sandbox + [("network", caps.network)] * bool(caps.network)
    words += [("timeout", duration(caps.timeout_s, 4))] * bool(caps.timeout_s)
    words += [("cost_usd", f"{caps.cost_cents / 100:.2f}")] * bool(caps.cost_cents) + [
        ("lend_key", "yes")
    ] * caps.lend_key
    return " ".join([decision, *(f"{name}={quoted(value)}" for name, value in words)])


def read_line(text: str) -> PolicyRule:
    """Parse a policy line.

    Raises:
        Usage: The line is not valid; the message explains the error and the fix.
    """
    fields, decision = _fields(text)
    owner, role = fields.pop("owner", None), fields.pop("role", "")
    if (owner is None) is (not role):
        raise _bad(
            text,
            "it must name either a person or a role: owner=NAME or role=member; "
            "repository, project and agent only restrict that",
        )
    if role and role not in ROLES:
        raise _bad(text, f"there is no role {role!r}; use one of {', '.join(ROLES)}")
    narrowing = {name: _NARROWING[name](text, fields.pop(name)) for name in _NARROWING if name in fields}
    caps = {
        name: value for word, read in _CAPS.items() if word in fields for name, value in [read(text, fields.pop(word))]
    }
    if fields:
        raise _bad(text, f"{next(iter(fields))!r} is not known; use owner, role, {', '.join((*_NARROWING, *_CAPS))}")
    if decision == "deny" and caps:
        raise _bad(text, "a deny line cannot have limits")
    who = None if owner is None else _owner(text, owner)
    return PolicyRule(
        decision,
        who,
        role,
        **{"repository": None, "project": None, "agent": None, **narrowing},  # type: ignore[arg-type]
        caps=TaskCaps(**caps),  # type: ignore[arg-type]
        text=text,
    )


def _bad(text: str, why: str) -> Usage:
    return Usage(
        f"the policy line {text[:120]!r} is not valid: {why}",
        hint="for example: allow owner=NAME project=P network=off timeout=1h",
    )


def _fields(text: str) -> tuple[dict[str, str], Decision]:
    """Split a line into its first word and its ``name=value`` pairs."""
    if len(text.encode(errors="replace")) > LINE_BYTES_MAX or not text.isprintable():
        raise _bad(text, f"it must have at most {LINE_BYTES_MAX} characters, all printable")
    try:
        first, *words = shlex.split(text) or [""]
    except ValueError:
        raise _bad(text, "a quotation mark is not closed") from None
    first = first.lower()
    if first not in ("allow", "ask", "deny"):
        raise _bad(text, "it must begin with allow, ask or deny")
    # Letter case makes no difference, except in a person's name.
    pairs = [
        word.partition("=") if word.lower().startswith("owner=") else word.lower().partition("=") for word in words
    ]
    if any(not value for _, _, value in pairs) or len({name.lower() for name, _, _ in pairs}) != len(pairs):
        raise _bad(text, "the first word must be followed by pairs such as project=shop, each name once")
    return {name.lower(): value for name, _, value in pairs}, first  # type: ignore[return-value]


def _owner(text: str, value: str) -> OwnerId:
    """Parse the id of a person."""
    owner = _id(value.rpartition("~")[2])
    if owner is None:
        raise _bad(
            text,
            "a name without an id is ambiguous; while the node runs, `hivemesh config add policy ...` adds the id of "
            f"{value[:63]}",
        )
    return OwnerId(owner)


def _id(text: str) -> bytes | None:
    try:
        found = unbase32(text)
    except Usage:
        return None
    return found if len(found) == ID_BYTES and base32(found) == text else None


def _repository(text: str, value: str) -> bytes:
    found = b"" if value == NONE else _id(value)
    if found is None:
        raise _bad(
            text,
            f"repository must be none or an id of 26 characters, not {value[:40]!r}; for a project name, use project=",
        )
    return found


def _project(text: str, value: str) -> str:
    try:
        return typed_project(value)
    except Usage as error:
        raise _bad(text, error.message) from None


def _agent(text: str, value: str) -> str:
    if not re.fullmatch(r"[a-z0-9_-]{1,32}", value):
        raise _bad(text, "agent must be none (for a command) or an agent's name")
    return "" if value == NONE else value


def _sandbox(text: str, value: str) -> tuple[str, object]:
    if value != "required":
        raise _bad(text, "the only value of sandbox is required")
    return "sandbox", True


def _network(text: str, value: str) -> tuple[str, object]:
    if value not in NETWORKS:
        raise _bad(text, f"network must be one of {', '.join(NETWORKS)}")
    return "network", value


def _timeout(text: str, value: str) -> tuple[str, object]:
    try:
        timeout_s = parse_duration_s(value)
    except Usage:
        timeout_s = 0
    if not 1 <= timeout_s <= TIMEOUT_S_MAX:
        raise _bad(text, "timeout must be a duration such as 90s, 15m or 2h, and at most 30 days")
    return "timeout_s", timeout_s


def _cost(text: str, value: str) -> tuple[str, object]:
    value = plain_usd(value)
    if not re.fullmatch(r"[0-9]{1,5}(\.[0-9]{1,2})?", value) or not (cents := round(float(value) * 100)):
        raise _bad(text, "cost_usd must be an amount such as 5 or 2.50")
    return "cost_cents", cents


def _lend_key(text: str, value: str) -> tuple[str, object]:
    if value not in ("yes", "no"):
        raise _bad(text, "lend_key must be yes or no")
    return "lend_key", value == "yes"


_NARROWING: dict[str, Callable[[str, str], object]] = {"repository": _repository, "project": _project, "agent": _agent}
_CAPS: dict[str, Callable[[str, str], tuple[str, object]]] = {
    "sandbox": _sandbox,
    "network": _network,
    "timeout": _timeout,
    "cost_usd": _cost,
    "lend_key": _lend_key,
}
