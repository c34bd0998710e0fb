"""The five rights that another machine can have on this one, decided from its role and this machine's settings; no I/O.

Callers ask where the effect happens, because several channels and records can lead to the same one
(docs/reference/security.md, "Rights").
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Literal, Protocol

from mesh.base.errors import Refused
from mesh.base.names import NodeId, suffix
from mesh.base.ports import READING_ROLES, Member

Right = Literal["read", "brake", "speak", "run", "install"]

READ: Right = "read"
"""To see sessions, the inbox, jobs, lessons, spending and reports, and to ask an index."""
BRAKE: Right = "brake"
"""To set and end holds, add cautious rules, deny, pause, claim paths, and send mail, which a model gets quoted."""
SPEAK: Right = "speak"
"""To act as the user: allow a prompt, lift a rule or its stop, type, say, move a session, accept or discard a job."""
RUN: Right = "run"
"""To start tasks."""
INSTALL: Right = "install"
"""To update HiveMesh."""
RIGHTS = (READ, BRAKE, SPEAK, RUN, INSTALL)
SPEAK_WARNING = "A yes also applies to the machine's phones. Whoever answers agents can make them run commands as you."
SHARED_RIGHTS = {
    "runs": "run tasks",
    "terminals": "open terminals as you",
    "updates": "update HiveMesh",
    "approvals": "approve tasks",
}
"""The rights that a setting can give to all of a person's machines at once, with their words."""
_WORDS = {"conversations": "read whole conversations", **SHARED_RIGHTS}
BY_TRUST = tuple(_WORDS)
"""All that a machine of the person lacks until they have said yes to it."""
NOT_TRUSTED = "is not trusted there"

MustAsk = frozenset[tuple[str, NodeId]]
"""Those of BY_TRUST, each with a machine that got a no to it, or no yes."""

_MEMBER = ("member",)
_ROLES = {READ: READING_ROLES, BRAKE: READING_ROLES, SPEAK: _MEMBER, RUN: _MEMBER, INSTALL: _MEMBER}
_ACTS = {
    READ: "read the work of",
    BRAKE: "hold the work of",
    SPEAK: "act on the sessions of",
    RUN: "start tasks on",
    INSTALL: "update",
}


class PolicyLine(Protocol):
    """A line of the setting ``policy``; ``str`` gives its text."""

    @property
    def decision(self) -> str:
        """``allow``, ``ask`` or ``deny``."""
        ...

    @property
    def narrowed(self) -> bool:
        """True if it applies only to some of a machine's tasks."""
        ...

    def concerns(self, requester: Member) -> bool:
        """Tell whether it applies to any task of a machine."""
        ...


@dataclass(frozen=True, slots=True)
class RightSettings:
    """The settings that give rights; a caller may leave out those that its right does not depend on.

    Attributes:
        speakers: The machines of ``sessions.answer_from``.
        terminals: ``terminals.allow``.
        answerers: The machines of ``answer_from``.
        approvers: The machines that a person has named for approvals.
        managers: The admins, if this machine is ``managed``.
    """

    speakers: Sequence[NodeId] = ()
    terminals: str = "off"
    runs: str = "off"
    policy: Sequence[PolicyLine] = ()
    updates: str = "off"
    answerers: Sequence[NodeId] = ()
    must_ask: MustAsk = frozenset()
    approvers: frozenset[NodeId] = frozenset()
    managers: frozenset[NodeId] = frozenset()

    def for_machine(self, node: NodeId) -> RightSettings:
        """Return the settings as they hold for one machine: a manager need not ask, and one without a yes must."""
        values = {"runs": self.runs, "terminals": self.terminals, "updates": self.updates}
        for right, value in values.items():
            if value != "off" and (right, node) in self.must_ask:
                values[right] = "ask"
            elif value == "ask" and node in self.managers:
                values[right] = "mine"
        return replace(self, runs=values["runs"], terminals=values["terminals"], updates=values["updates"])


NO_SETTINGS = RightSettings()


@dataclass(frozen=True, slots=True)
class Answer:
    """The decision on one right of a machine; true unless it is ``no``.

    Attributes:
        word: With ``ask``, a person decides each time.
        because: The role or setting behind it.
        reason: With ``no``, a fixed code for scripts.
        message: With ``no``, a sentence for the other machine's user.
    """

    word: Literal["yes", "ask", "no"]
    because: str
    reason: str = ""
    message: str = ""

    def __bool__(self) -> bool:
        return self.word != "no"

    @property
    def refusal(self) -> Refused | None:
        """The error for a ``no``, else None."""
        return None if self else Refused(self.message, reason=self.reason)


def naming_command(machine: Member) -> str:
    """Return the command that gives a machine the right to speak on the machine where it is typed."""
    return f"hivemesh machine trust {shlex.quote(machine.name)}~{suffix(machine.node)} --sessions yes"


def must_ask_command(machine: Member, word: str) -> str:
    """Return the command that gives a machine a no (``yes``), or undoes that."""
    return f"hivemesh machine trust {shlex.quote(machine.name)}~{suffix(machine.node)} --must-ask {word}"


def receives_command(machine: Member) -> str:
    """Return the command that lets a machine receive work although it is not trusted."""
    return f"hivemesh machine trust {shlex.quote(machine.name)}~{suffix(machine.node)} --receives yes"


def must_ask_text(machine: Member) -> str:
    """Say why a machine lacks what the others have, with the cure."""
    return f"{machine.label} {NOT_TRUSTED}; to change that, there: {must_ask_command(machine, 'no')}"


def in_words(rights: Sequence[str]) -> str:
    """Say what some of BY_TRUST permit."""
    return ", ".join(words for right, words in _WORDS.items() if right in rights)


def inherited_text(rights: Sequence[str], host: str) -> str:
    """Return the sentence that goes with the question about a new machine, if all have some of SHARED_RIGHTS."""
    return f"On {host} it may then also {in_words(rights)}. After a no it must ask, even if you trusted it before."


def speak_question(guest: str, host: str) -> str:
    """Return the question by which a person gives one machine the right to speak on another."""
    return f"May {guest} answer and instruct the agents on {host}, and teach them lessons?"


def roles_for(right: Right) -> tuple[str, ...]:
    """List the roles of which a machine needs one for a right, whatever the settings say."""
    return _ROLES[right]


def may(
    right: Right,
    me: Member,
    sender: Member | None,
    settings: RightSettings = NO_SETTINGS,
    *,
    shell_of: NodeId | None = None,
) -> Answer:
    """Decide whether a machine has a right on this one.

    Args:
        right: The right that the effect needs.
        me: The machine on which it would happen.
        sender: The machine that wants it; None if it is unknown.
        settings: The settings of ``me``.
        shell_of: If the effect stays within a terminal and answers no agent, the machine that opened it. Who may open a
            shell may use it.
    """
    if sender is not None and (settings.must_ask or settings.managers):
        settings = settings.for_machine(sender.node)
    if right == RUN:
        return _may_run(me, sender, settings)
    if sender is not None and sender.node == me.node:
        return Answer("yes", "this machine")
    role = next((one for one in _ROLES[right] if sender is not None and one in sender.roles), "")
    if sender is None or not sender.mine or not _is_current(sender) or not role:
        roles = " or ".join(_ROLES[right])
        because = (
            "not in the mesh"
            if sender is None or not _is_current(sender)
            else f"no role {roles}"
            if sender.mine
            else "another person's"
        )
        return Answer(
            "no", because, "role", f"only its owner's machines with the role {roles} can {_ACTS[right]} {me.name}"
        )
    if right == SPEAK:
        return _may_speak(me, sender, settings, shell_of)
    if right == INSTALL:
        return _by_setting("updates", settings.updates, "it takes no updates")
    return Answer("yes", f"role {role}" + ", which only sets holds" * (right == BRAKE and role != "member"))


def opens_terminals_unasked(me: Member, settings: RightSettings) -> bool:
    """Tell whether the owner's members get a shell on this machine without a question."""
    return settings.terminals == "mine" and "worker" in me.roles


def is_trusted(node: NodeId, settings: RightSettings) -> bool:
    """Tell whether a machine may read conversations and changes, and end the holds of others.

    A single no does not keep that from one that may speak.
    """
    lacking = {right for right, key in settings.must_ask if key == node}
    return not lacking or (node in settings.speakers and not lacking.issuperset(SHARED_RIGHTS))


def needs_yes_to_receive(machine: Member, settings: RightSettings) -> bool:
    """Check for one of the person's members that is not trusted. A mere worker was invited to receive work."""
    return machine.is_in_fleet and "member" in machine.roles and not is_trusted(machine.node, settings)


def explain(me: Member, sender: Member, settings: RightSettings) -> dict[Right, Answer]:
    """Decide all five rights for a person to read; a member's ``run`` also names the two settings that go with it."""
    settings = settings.for_machine(sender.node)
    found = {right: may(right, me, sender, settings) for right in RIGHTS}
    if sender.node in settings.managers:
        found |= {right: Answer("yes", "managed = on") for right in (SPEAK, INSTALL) if found[right].word == "yes"}
    if found[SPEAK].reason != "role":
        named = (
            "names it"
            if sender.node in settings.answerers
            else "leaves it out"
            if settings.answerers
            else "is empty (all)"
        )
        found[RUN] = replace(
            found[RUN], because=f"{found[RUN].because}; terminals.allow = {settings.terminals}; answer_from {named}"
        )
    return found


def _is_current(member: Member) -> bool:
    return member.is_in and member.state != "expired"


def _by_setting(key: str, value: str, refused: str) -> Answer:
    if value in ("mine", "ask"):
        return Answer("yes" if value == "mine" else "ask", f"{key} = {value}")
    return Answer(
        "no", f"{key} = {value}", "policy", f"{refused}; to change that, there: hivemesh config set {key} ask"
    )


def _may_speak(me: Member, sender: Member, settings: RightSettings, shell_of: NodeId | None) -> Answer:
    if sender.node in settings.speakers:
        return Answer("yes", "in sessions.answer_from")
    if shell_of is not None and (
        settings.terminals == "mine" or (settings.terminals == "ask" and shell_of == sender.node)
    ):
        return Answer("yes", f"terminals.allow = {settings.terminals}")
    message = (
        f"{sender.label} may not answer or speak to the sessions of {me.name}; to let it, type there: "
        f"{naming_command(sender)}"
    )
    return Answer("no", "not in sessions.answer_from", "not_named", message)


def _may_run(me: Member, sender: Member | None, settings: RightSettings) -> Answer:
    """Decide whether any task of a machine could run; :mod:`node.tasks.policy` decides about a particular one."""
    if sender is None or sender.state in ("expelled", "expired"):
        return Answer(
            "no",
            "not in the mesh",
            "not_a_member",
            "your machine is no longer a member of this mesh; join again with a new invite",
        )
    if "worker" not in me.roles:
        return Answer(
            "no",
            "this machine is no worker",
            "not_a_worker",
            f"{me.name} is not a worker; invite it again with the role worker",
        )
    if sender.roles.isdisjoint(_ROLES[RUN]):
        return Answer(
            "no",
            "no role member",
            "role",
            "your machine's role does not allow it to start runs; ask for an invite with the role member",
        )
    for line in settings.policy:
        if line.concerns(sender) and line.decision != "deny":
            is_allowed = line.decision == "allow" and ("runs", sender.node) not in settings.must_ask
            return Answer("yes" if is_allowed else "ask", f"policy: {line}")
        if line.concerns(sender) and not line.narrowed:
            return Answer("no", f"policy: {line}", "policy", f"the policy of {me.name} has the line: {line}")
    if not sender.mine:
        message = f"{me.name} belongs to {me.owner_name or 'somebody else'}, and no line of its policy allows this task"
        return Answer("no", "no line of policy", "other_person", message)
    return _by_setting("runs", settings.runs, f"{me.name} runs no tasks for other machines")
