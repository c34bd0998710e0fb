"""Events of a job's engine: the results of its actions, a person's orders, and changes around it."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

from node.jobs.plan.failure_list import FailureList
from node.jobs.plan.plan import Plan
from node.jobs.plan.profile import Choice, Profile
from node.jobs.state.update import Update

SETUP = "setup"
"""``Ended.lacks`` of a task whose setup failed."""
IGNORED = "the ignored"
"""The start of ``Ended.lacks`` of a command that missed ignored files."""
QUARANTINE_RUNS = 5
"""Runs of a check in which only quarantined tests fail, before it counts as red."""
STOPPING = ("pause", "cancel", "reject")
"""The orders and answers that start nothing. Any other needs the right to start the job's agents."""

Outcome = Literal["ok", "failed", "timed_out", "stalled", "over_budget", "cancelled", "lost", "limited", "refused"]


class _Result(Struct, frozen=True, kw_only=True):
    id: str


class Started(_Result, frozen=True, kw_only=True):
    """An action has its task; it may be reported again after a restart.

    Attributes:
        task: Empty for news of an offer to a role.
        note: A sentence for the user, such as the reason for a failover.
    """

    task: str
    node: str
    name: str
    platform: str = ""
    choice: Choice = Choice()
    note: str = ""


class Ended(_Result, frozen=True, kw_only=True):
    """An action's task has ended.

    Attributes:
        outcome: ``lost``, ``limited`` (by a quota) and ``refused`` are no attempts of the agent.
        commit: The tree at its end; the commit that it started from if nothing changed.
        message: The agent's last words.
        tail: The last 4 KiB of output, without secrets.
        tests: Names of the tests that failed, if the output tells them.
        signature: Equal for failures that differ only in paths, numbers and times.
        failures: The complete list of what failed, if the command was made to give one.
        heard: Characters of the directions that reached the agent during its turn.
        letters: The files of its home that were asked for, unchecked.
        outside: The first source of text from outside the repository that the agent read.
        left_out: A sentence on the ignored files that the agent wrote.
        output: More of a failed command's output than ``tail``, for the history, which clears it.
        is_quarantined: Only tests in quarantine failed.
        by_session: A role's session did the work, and ``task`` is the id of its message.
        has_carry: Its machine may have added private files to its tree.
        lacks: What a failed task's environment seems to lack: ``setup`` if the setup failed and nothing else ran, else
            words such as ``the program uv`` or ``the module hypothesis``. Equal for the same cause.
        diagnosis: Sentences for the user about ``lacks``, with the remedy if one is known.
        is_outage: The agent failed because its model's service or the network did.
        is_refusal: That service has refused the content, so only a person has the turn repeated.
        is_ended_by_cluster: Its cluster has ended it, and ``reason`` has the scheduler's words.
    """

    outcome: Outcome
    task: str = ""
    reason: str = ""
    commit: str = ""
    message: str = ""
    tail: str = ""
    tests: tuple[str, ...] = ()
    signature: str = ""
    failures: FailureList | None = None
    heard: int = 0
    letters: dict[str, bytes] = {}
    cost_usd: float | None = None
    tokens: int = 0
    context_pct: int | None = None
    context_tokens: int | None = None
    took_ms: int = 0
    outside: str = ""
    is_cached: bool = False
    output: str = ""
    is_quarantined: bool = False
    by_session: bool = False
    has_carry: bool = False
    lacks: str = ""
    diagnosis: str = ""
    left_out: str = ""
    is_outage: bool = False
    is_refusal: bool = False
    is_ended_by_cluster: bool = False


class Judged(_Result, frozen=True, kw_only=True):
    """The verdict of a model; anything but a clear pass is a fail.

    Attributes:
        is_answered: False if no model could be asked, which another attempt of the writer would not change.
        cost_usd: None if unknown.
    """

    passed: bool
    reasons: tuple[str, ...] = ()
    took_ms: int = 0
    is_answered: bool = True
    cost_usd: float | None = None
    tokens: int = 0


class Inspected(_Result, frozen=True, kw_only=True):
    """The paths that a result changed, by what they mean for the step.

    Attributes:
        unowned: Outside of ``owns``.
        protected: Matched by ``protect``, or protected and not named exactly in ``owns``.
        pinned: Named by a check's command and not exactly in ``owns``.
        weakened: Sentences about removed tests, new skips and lost assertions.
        changed_tests: The changed lines of tests that existed, each group behind its file's name.
        markers: Files that still have conflict markers.
        red: For ``Inspect.test``, the old commit with only the tests of the new one.
    """

    changed: tuple[str, ...] = ()
    created: tuple[str, ...] = ()
    unowned: tuple[str, ...] = ()
    protected: tuple[str, ...] = ()
    pinned: tuple[str, ...] = ()
    weakened: tuple[str, ...] = ()
    changed_tests: tuple[str, ...] = ()
    markers: tuple[str, ...] = ()
    red: str = ""


class Merged(_Result, frozen=True, kw_only=True):
    """A merge; with ``conflicts``, its commit has the markers.

    Attributes:
        steering: Changed files that steer a check, such as manifests' scripts and existing tests.
        control: The merge with the branch's version of these files, which must pass too; empty without any.
        steered: The commands that must pass on it; one that asks for a new test by name cannot.
    """

    commit: str
    conflicts: tuple[str, ...] = ()
    steering: tuple[str, ...] = ()
    control: str = ""
    steered: tuple[str, ...] = ()


class Rebased(_Result, frozen=True, kw_only=True):
    """The job's branch on top of a base branch that has moved."""

    update: Update


class Answered(_Result, frozen=True, kw_only=True):
    """A person's answer: one of the item's options, or a text."""

    option: str = ""
    text: str = ""


class Done(_Result, frozen=True, kw_only=True):
    """An action without a result has been carried out."""


class Failed(_Result, frozen=True, kw_only=True):
    """An action could not be carried out."""

    reason: str


class Order(Struct, frozen=True, kw_only=True):
    """A person's command; the engine raises ``Refused`` or ``Usage`` before it changes anything.

    Attributes:
        digest: The version of the plan that the person saw, if known.
        lead: The agent that ``promote`` names.
        red_start: With ``approve``, the person's choice about the tests that failed before the job.
        text: For ``applied``, the commit that was put into a work tree.
    """

    verb: Literal[
        "approve",
        "reject",
        "changes",
        "edit",
        "back",
        "rethink",
        "say",
        "ask",
        "change",
        "retry",
        "override",
        "resume",
        "cancel",
        "accept",
        "discard",
        "more",
        "pause",
        "finish",
        "refresh",
        "promote",
        "update",
        "applied",
    ]
    step: str = ""
    text: str = ""
    plan: Plan | None = None
    digest: str = ""
    lead: Choice = Choice()
    red_start: Literal["", "tolerate", "fix"] = ""
    update: Update | None = None


class Conditions(Struct, frozen=True, kw_only=True):
    """The state of the fleet; the first event of a job, and sent again when it changes.

    Attributes:
        held: The reason why no new step may start, or empty.
        machines: Machines that can take its tasks.
        profile: The repository's profile, once it is in use, and again when a person has changed it.
        base: With the first profile, the commit from which the job starts if it is not the one that it was made with.
    """

    held: str = ""
    machines: int = 1
    profile: Profile | None = None
    base: str = ""


class Tick(Struct, frozen=True):
    """The time that the engine asked for has come."""


Event = Started | Ended | Judged | Inspected | Merged | Rebased | Answered | Done | Failed | Order | Conditions | Tick
