"""A plan as a value: the steps of a job, written by a person or by an agent."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct

Size = Literal["", "S", "M", "hub"]


class Verifier(Struct, frozen=True, omit_defaults=True):
    """One check of a step's result.

    Attributes:
        text: The command, or the question for the model or the agent.
        red_before: The command must fail on the tree before the step.
    """

    kind: Literal["run", "model", "agent"]
    text: str
    model: str = ""
    budget_usd: float | None = None
    timeout_s: int | None = None
    red_before: bool = False


class StepPlan(Struct, frozen=True, omit_defaults=True):
    """One step: an agent's ``prompt``, or a shell command to ``run``.

    Attributes:
        owns: Patterns of the paths that it may change; None for all that are not protected, empty for a report.
        covers: Ids of requirements.
        test: ``tdd`` proves a new test, ``check`` runs the profile's check, ``none`` neither; empty if not stated.
        cwd: Folder in the repository.
        on: A machine's name, or ``any``.
        pair: Another agent writes the test first.
        fixes_tests: It is to fix what failed before the job.
        risk: The planner's line on what is most likely to go wrong.
    """

    name: str
    prompt: str = ""
    run: str = ""
    title: str = ""
    after: tuple[str, ...] = ()
    owns: tuple[str, ...] | None = None
    covers: tuple[str, ...] = ()
    done_when: tuple[str, ...] = ()
    size: Size = ""
    test: Literal["", "tdd", "check", "none"] = ""
    stage: int = 1
    replaces: str = ""
    cwd: str = ""
    on: str = "any"
    where: tuple[str, ...] = ()
    role: str = ""
    agent: str = ""
    model: str = ""
    effort: str = ""
    budget_usd: float | None = None
    max_retries: int | None = None
    timeout_s: int | None = None
    protect: tuple[str, ...] = ()
    verify: tuple[Verifier, ...] = ()
    pair: bool = False
    fixes_tests: bool = False
    risk: str = ""


class Requirement(Struct, frozen=True):
    """A numbered, testable statement that steps cover."""

    id: str
    text: str


class Part(Struct, frozen=True, omit_defaults=True):
    """A part of a large goal that a further agent plans."""

    name: str
    brief: str
    owns: tuple[str, ...] = ()
    after: tuple[str, ...] = ()
    covers: tuple[str, ...] = ()


class Plan(Struct, frozen=True, omit_defaults=True):
    """A whole plan. One with a ``goal`` is held to the repository's profile and reviewed; a task file only to its
    verifiers.

    Attributes:
        profile: Keys of the profile that this plan overrides.
        parallel: Steps that run at one time; None for the setting.
    """

    steps: tuple[StepPlan, ...] = ()
    name: str = ""
    goal: str = ""
    decided: tuple[str, ...] = ()
    out_of_scope: tuple[str, ...] = ()
    requirements: tuple[Requirement, ...] = ()
    parts: tuple[Part, ...] = ()
    profile: dict[str, object] = {}
    budget_usd: float | None = None
    parallel: int | None = None
