"""The state of a job's planner and lead."""

from __future__ import annotations

from typing import Literal

from msgspec import Struct, field

from node.jobs.plan.plan import Plan
from node.jobs.plan.profile import Choice

LeadTurnKind = Literal[
    "size", "draft", "brainstorm", "spec", "read_spec", "plan", "read_plan", "part", "lead", "read_result"
]
Verb = Literal["retry", "cancel", "override", "ask", "person", "plan"]
GateKind = Literal["brainstorm", "spec", "plan", "part", "proposal", "question", "problem"]


class Finding(Struct, frozen=True):
    """A remark of a review."""

    weight: str
    about: str
    file: str
    line: int | None
    text: str


class Conversation(Struct, frozen=True, omit_defaults=True):
    """An agent's conversation, named by its last task; without one, the next turn begins a new one."""

    task: str = ""
    choice: Choice = Choice()
    context_pct: int | None = None
    context_tokens: int | None = None


class LeadTurn(Struct, omit_defaults=True):
    """A turn of the lead, a planner or one of their helpers that is due or running.

    Attributes:
        part: The part to plan.
        words: Words of the person for it.
        steps: The steps on which the lead decides.
        noted: The merged steps whose briefs a reviewer found fault with.
        previous: The plan that was sent back.
        action: The id of its running action.
        task: The conversation in which a refused report is asked for again.
        problems: The objections to its last report.
        refusals: Reports that were refused.
        losses: Tasks that ended without a result.
    """

    kind: LeadTurnKind
    part: str = ""
    words: str = ""
    steps: tuple[str, ...] = ()
    noted: tuple[str, ...] = ()
    previous: Plan | None = None
    action: str = ""
    task: str = ""
    problems: tuple[str, ...] = ()
    refusals: int = 0
    losses: int = 0


class Decision(Struct, frozen=True, omit_defaults=True):
    """One decision of the lead; ``plan`` stands for the change of the plan that came with them."""

    do: Verb
    step: str = ""
    text: str = ""
    why: str = ""


class Gate(Struct, omit_defaults=True):
    """Something that waits for a person.

    Attributes:
        name: The name of its part, or another that tells it from the job's other gates; empty for the main one.
        plan: The steps, requirements and statements that a yes adds or changes.
        decisions: The decisions that a yes carries out.
        steps: The steps that wait for it.
        text: The question, the problem, or the reason why the lead only proposes.
        errand: The lead turn that failed.
        action: The id of its inbox item.
        digest: Of all that its item shows.
        not_before: Until then its item waits for the check of the job's start.
    """

    kind: GateKind
    name: str = ""
    plan: Plan = field(default_factory=Plan)
    decisions: tuple[Decision, ...] = ()
    steps: tuple[str, ...] = ()
    text: str = ""
    errand: LeadTurn | None = None
    action: str = ""
    digest: str = ""
    version: int = 0
    since: float = 0
    not_before: float = 0


class Version(Struct, frozen=True, array_like=True):
    """A document as it stood at its gate, compressed, with the findings of its reader."""

    document: str
    number: int
    data: bytes
    findings: tuple[str, ...]


class Handled(Struct, frozen=True):
    """A matter that the lead settled without a person."""

    at: float
    what: str
    why: str


class Outside(Struct, frozen=True):
    """The first text from outside the repository that reached the lead."""

    source: str
    at: float


class Predecessor(Struct, frozen=True, omit_defaults=True):
    """The lead of the job that ``--after`` names, with the start of that job's report."""

    conversation: Conversation = Conversation()
    outside: Outside | None = None
    report: str = ""


class Lead(Struct, omit_defaults=True):
    """The state of a job's planner and lead.

    Attributes:
        is_begun: The first round has been set going.
        is_led: Failed steps go to the lead before they go to a person.
        request: The text of this round, after the first.
        drafts: With ``brainstorm`` and ``spec``, the documents of ``--design full``.
        author: The agent that wrote the first draft.
        remarks: The findings of an independent reader, by document.
        spec_before: With ``was_accepted``, the state to which a rejected round returns.
        approved_spec: The specification of the last approved plan.
        named: The files that plans named exactly, if a person saw and approved them.
        may_add_files: The approved plan said that the lead may add files to steps; ``added`` lists those that it did.
        reviewed: Number of merges that the last review of the whole covered; ``findings`` are those left to the person.
        mending: Its other findings, by the name of the step that is to fix them.
        owned: The patterns of approved steps that the lead has since rewritten.
        said: Words of the person that the lead has not had yet.
        reply: The lead's last words.
        noted: Steps whose findings about their brief the lead has had.
        turns: Turns of the lead in this round that no person asked for.
        versions: Times that each kind of gate has opened.
        shown: The newest versions of its documents.
    """

    is_begun: bool = False
    is_led: bool = False
    request: str = ""
    conversation: Conversation = Conversation()
    outside: Outside | None = None
    errands: list[LeadTurn] = []
    gates: list[Gate] = []
    drafts: list[str] = []
    author: Choice | None = None
    brainstorm: str = ""
    spec: str = ""
    remarks: dict[str, tuple[str, ...]] = {}
    spec_before: str = ""
    was_accepted: bool = False
    approved_spec: str = ""
    named: list[str] = []
    may_add_files: bool = False
    added: list[str] = []
    reviewed: int = 0
    findings: tuple[Finding, ...] = ()
    mending: dict[str, tuple[Finding, ...]] = {}
    owned: list[str] = []
    said: list[str] = []
    reply: str = ""
    noted: list[str] = []
    handled: list[Handled] = []
    turns: int = 0
    questions: int = 0
    versions: dict[str, int] = {}
    shown: list[Version] = []
