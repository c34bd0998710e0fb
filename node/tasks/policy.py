"""Decides whether this machine runs another machine's task, by its own settings only.

A certificate proves who somebody is. The settings of the worker decide what they may run here: the first matching line
of its policy, or ``runs`` for machines of its own owner if no line matches. Another user's task runs only if a line
names that user or a role of the requesting machine, and only in a sandbox
(docs/internals/threats.md, "Delegated work").

A rule's limits are stored with the task, and are part of the digest that a person approves, so later edits cannot
change an approved task. Other people's tasks always run in a sandbox.
"""

from __future__ import annotations

import dataclasses
import shlex
from dataclasses import dataclass

from mesh.base.ports import Member
from mesh.base.printable import duration
from node.base.agents.catalog import keeps_budget
from node.base.config.policy_rules import NO_CAPS, PolicyRule, TaskCaps, person_text, write_line
from node.base.config.run_settings import RunSettings
from node.base.config.task_environment import denied_variable
from node.base.messages.tasks import INPUT_KINDS, KIND_AGENT, KIND_INPUT, KIND_RUN, TaskSpec, choice_in, has_setup
from node.base.messages.terminals import SHELL, TerminalSpec
from node.base.peers.rights import RUN, SPEAK, Answer, RightSettings, may, naming_command
from node.base.projects.clones import read_clones
from node.base.projects.of_task import identity_of_task

TOO_LONG = "too_long"
"""Reason for refusing a ``--timeout`` that this machine would cut."""


@dataclass(frozen=True, slots=True)
class Allow:
    """Run the task.

    Attributes:
        caps: Limits of the task.
    """

    caps: TaskCaps = NO_CAPS


@dataclass(frozen=True, slots=True)
class Ask:
    """Run the task if a person who may answer approves it.

    Attributes:
        caps: Limits of the task if it is approved.
    """

    caps: TaskCaps = NO_CAPS


@dataclass(frozen=True, slots=True)
class Deny:
    """Refuse the task.

    Attributes:
        reason: A stable code.
        detail: One line for the requester, with the way to change it.
    """

    reason: str
    detail: str


Verdict = Allow | Ask | Deny


def decide(
    settings: RunSettings,
    me: Member,
    requester: Member | None,
    spec: TaskSpec,
    *,
    sandbox: bool,
    by_agent: bool = False,
) -> Verdict:
    """Decide on one offer.

    Args:
        settings: Settings of this machine.
        me: This machine.
        requester: Machine at the other end of the link, or None if it is not a member.
        spec: The task that it offers.
        sandbox: True if this machine can run the task in a sandbox.
        by_agent: An agent submitted the task. Without a sandbox it needs approval, except by a policy line that names
            its repository, project or agent. So does a job's agent that must only read.

    Returns:
        The verdict.
    """
    # Only the roles count here; the settings depend on the kind of task.
    if not (answer := may(RUN, me, requester)) and answer.reason not in ("policy", "other_person"):
        return Deny(answer.reason, answer.message)
    assert requester is not None, "a machine that is not a member is denied"
    rights = settings.rights.for_machine(requester.node)
    settings = dataclasses.replace(settings, runs=rights.runs, terminals=rights.terminals)
    if (
        denied := _check_cluster(me, requester, spec) or _check_choice(settings, me, requester, spec, by_agent)
    ) is not None:
        return denied
    if (denied := _check_auto(me, requester, spec, sandbox=sandbox, by_agent=by_agent)) is not None:
        return denied
    if (denied := _check_access(settings, me, requester, spec, by_agent)) is not None:
        return denied
    if (
        (spec.step is not None or spec.cluster)
        and requester.node == me.node
        and settings.runs == "ask"
        and not by_agent
    ):
        settings = dataclasses.replace(settings, runs="mine")  # The person started the job or task here.
    if spec.terminal is not None:
        if spec.access.isolated and not (sandbox and spec.terminal.own_tree):
            return Deny("sandbox", f"this terminal needs a sandbox, and {me.name} has none; there: hivemesh doctor")
        if requester.node == me.node and not by_agent:
            settings = dataclasses.replace(settings, terminals="mine")  # The setting is about other machines.
        verdict = _decide_terminal(settings, me, requester, spec.terminal, sandbox=sandbox, by_agent=by_agent)
        return verdict if isinstance(verdict, Deny) else _behind_proxy(settings, spec, verdict)
    if spec.step is None:
        verdict = _decide_run(settings, me, requester, spec, sandbox=sandbox, by_agent=by_agent)
        if isinstance(verdict, Allow) and spec.access.shell_option and settings.terminals != "mine":
            return Ask(verdict.caps)
        return verdict
    if not requester.mine:
        return Deny("other_person", f"{me.name} runs the steps of jobs only for the machines of its owner")
    if spec.step.is_unproved and not sandbox:
        return Deny(
            "sandbox", f"{me.name} has no sandbox, which a command or setup script needs that nobody has agreed to"
        )
    verdict = _decide_run(settings, me, requester, spec, sandbox=sandbox, by_agent=by_agent or spec.step.read_only)
    if isinstance(verdict, Deny) or not (sandbox and (spec.step.read_only or spec.step.is_unproved)):
        return verdict
    return dataclasses.replace(verdict, caps=dataclasses.replace(verdict.caps, sandbox=True))


def _behind_proxy(settings: RunSettings, spec: TaskSpec, verdict: Allow | Ask) -> Allow | Ask:
    """Keep an offline task off this machine's own network, where nothing limits its hosts."""
    if spec.access.offline and verdict.caps.network_of(settings.network) == "host":
        return dataclasses.replace(verdict, caps=dataclasses.replace(verdict.caps, network="on"))
    return verdict


def _check_cluster(me: Member, requester: Member, spec: TaskSpec) -> Deny | None:
    if spec.cluster and not requester.mine:
        return Deny("other_person", f"{me.name} hands tasks to a cluster only for the machines of its owner")
    if spec.cluster and spec.kind not in (KIND_RUN, KIND_AGENT, KIND_INPUT):
        return Deny("kind", "a cluster's job has no terminal; run it without -t, and send a pipe or file with -i")
    return None


def _check_choice(settings: RunSettings, me: Member, requester: Member, spec: TaskSpec, by_agent: bool) -> Deny | None:
    """Keep the choice of a login, which decides who pays, and of options, which can end all prompts, to the owner."""
    if not (choice := choice_in(spec)):
        return None
    if not requester.mine:
        return Deny("other_person", f"{me.name} takes {choice} only from the machines of its owner")
    if by_agent:
        return Deny("agent_caller", f"{me.name} takes {choice} only from a person, not from an agent")
    if spec.terminal and spec.terminal.options and not may(SPEAK, me, requester, RightSettings(settings.speakers)):
        return Deny(
            "not_named",
            f"{requester.label} may not give options to an agent on {me.name}; to let it, type there: "
            f"{naming_command(requester)}",
        )
    return None


def _check_auto(me: Member, requester: Member, spec: TaskSpec, *, sandbox: bool, by_agent: bool) -> Deny | None:
    """Keep an agent that runs commands, hooks and servers without prompts to the owner, and inside a sandbox."""
    if not spec.access.wants_auto:
        return None
    if not requester.mine:
        return Deny("other_person", f"{me.name} takes --auto only from the machines of its owner")
    if by_agent:
        return Deny("agent_caller", f"{me.name} takes --auto only from a person, not from an agent")
    if spec.access.auto and not sandbox:
        return Deny("sandbox", f"--auto needs a sandbox, and {me.name} has none; there: hivemesh doctor")
    return None


def _check_access(settings: RunSettings, me: Member, requester: Member, spec: TaskSpec, by_agent: bool) -> Deny | None:
    """Keep this machine's home, ports and GPU to those who may open a shell here."""
    access = spec.access
    if not (access.shell_option or access.optional_ports):
        return None
    option = access.shell_option or "--reach"
    if not requester.mine:
        return Deny("other_person", f"{me.name} takes {option} only from the machines of its owner")
    if by_agent:
        return Deny("agent_caller", f"{me.name} takes {option} only from a person, not from an agent")
    if spec.step or spec.terminal or spec.cluster:
        return Deny("kind", f"{option} is not available in a cluster, a job or a terminal")
    if access.as_me and spec.agent is not None:
        return Deny("kind", "--as-me is not available to an agent")
    if access.shell_option and settings.terminals not in ("ask", "mine"):
        return Deny(
            "policy",
            f"{option} needs the right to open a shell on {me.name}; there: hivemesh machine trust --terminals mine",
        )
    return None


def _decide_terminal(
    settings: RunSettings, me: Member, requester: Member, spec: TerminalSpec, *, sandbox: bool, by_agent: bool
) -> Verdict:
    """Decide on a terminal. It can be the whole user, so neither ``runs`` nor a line of the policy allows one."""
    if not requester.mine:
        return Deny("other_person", f"{me.name} opens terminals only for the machines of its owner")
    if settings.terminals not in ("ask", "mine"):
        remedy = "to change that, there: hivemesh config set terminals.allow ask"
        return Deny("policy", f"{me.name} opens no terminals for other machines; {remedy}")
    sandboxed = sandbox and spec.own_tree
    if by_agent and not sandboxed:
        return Deny(
            "agent_caller", f"an agent can open only a terminal in a sandbox, and this one on {me.name} would have none"
        )
    if spec.own_tree and not sandbox and settings.sandbox == "require":
        return Deny(
            "sandbox",
            f"{me.name} works on the trees of other machines only in a sandbox and has none; there: hivemesh doctor",
        )
    if sandboxed and spec.agent != SHELL and settings.network == "off":
        return Deny(
            "network",
            f"the sandbox of {me.name} has no network, which {spec.agent} needs; "
            "to change that, set tasks.network there",
        )
    caps = TaskCaps(sandbox=sandboxed)
    # An agent in a terminal has no budget, so another agent cannot start one unasked.
    return Allow(caps) if settings.terminals == "mine" and (spec.agent == SHELL or not by_agent) else Ask(caps)


def deciding_line(settings: RunSettings, requester: Member, spec: TaskSpec) -> PolicyRule | None:
    """Return the first line of the policy that applies to a request."""
    names = (
        read_clones(settings.gate_dir).restricted_as(spec.project, identity_of_task(spec)) if settings.policy else ()
    )
    return next((line for line in settings.policy if line.matches(requester, spec, names)), None)


def _decide_run(
    settings: RunSettings, me: Member, requester: Member, spec: TaskSpec, *, sandbox: bool, by_agent: bool
) -> Verdict:
    line = deciding_line(settings, requester, spec)
    if line is None:
        verdict = _by_default(settings, me, requester, agent=spec.agent is not None)
    elif line.decision == "deny":
        return Deny("policy", f"the policy of {me.name} has the line: {line}")
    else:
        verdict = Allow(line.caps) if line.decision == "allow" else Ask(line.caps)
    if isinstance(verdict, Deny):
        return verdict
    if ("runs", requester.node) in settings.must_ask:
        verdict = Ask(verdict.caps)
    verdict = _behind_proxy(settings, spec, verdict)
    if spec.access.isolated:
        verdict = dataclasses.replace(verdict, caps=dataclasses.replace(verdict.caps, sandbox=True))
    if not requester.mine:
        # Another user's task cannot reach this machine's ports and its local network, unless the line sets
        # network=host.
        caps = dataclasses.replace(verdict.caps, sandbox=True, network=verdict.caps.network or "on")
        verdict = dataclasses.replace(verdict, caps=caps)
        if has_setup(spec) and line is not None and line.agent and isinstance(verdict, Allow):
            # A setup script is a command, but the line allows only an agent.
            verdict = Ask(caps)
        if spec.agent is not None and not caps.lend_key:
            return Deny(
                "lend_key",
                f"{me.name} lets others use its login for {spec.agent.agent} only if the policy line for the task has "
                "lend_key=yes",
            )
    elif spec.agent is not None and verdict.caps.cost_cents and not keeps_budget(spec.agent.agent):
        # The credential proxy counts the cost for other users. The owner's own agents must report it themselves.
        return Deny(
            "budget", f"{me.name} sets a cost limit for agents, but {spec.agent.agent} does not report its cost"
        )
    if by_agent and not sandbox and isinstance(verdict, Allow) and not (line and line.narrowed):
        verdict = Ask(verdict.caps)
    most_s = verdict.caps.limit_s(settings.own_timeout_s if requester.mine else settings.timeout_s)
    if spec.has_chosen_timeout and spec.timeout_s > most_s and not by_agent:
        source = "its policy" if most_s == verdict.caps.timeout_s else "tasks.timeout_s"
        most = duration(most_s)
        return Deny(TOO_LONG, f"{me.name} ends tasks after {most}; use --timeout {most}, or raise {source} there")
    return _check_task(settings, me, spec, verdict.caps, sandbox) or verdict


def check_requester(settings: RunSettings, me: Member, requester: Member | None) -> Deny | None:
    """Return the refusal if no task of a machine could run here; None if some could.

    Args:
        settings: Settings of this machine.
        me: This machine.
        requester: Machine at the other end of the link, or None if it is not a member.
    """
    answer = may(RUN, me, requester, RightSettings(runs=settings.runs, policy=settings.policy))
    return None if answer else _denied(answer, requester)


def _by_default(settings: RunSettings, me: Member, requester: Member, *, agent: bool) -> Verdict:
    """Decide on a task for which no policy line matches."""
    answer = may(RUN, me, requester, RightSettings(runs=settings.runs))
    return Allow() if answer.word == "yes" else Ask() if answer else _denied(answer, requester, agent=agent)


def _denied(answer: Answer, requester: Member | None, *, agent: bool = False) -> Deny:
    if requester is None or answer.reason != "other_person":
        return Deny(answer.reason, answer.message)
    line = write_line("ask", person_text(requester.owner_name, requester.owner), caps=TaskCaps(lend_key=agent))
    return Deny(answer.reason, f"{answer.message}; there: hivemesh config add policy {shlex.quote(line)}")


def _check_task(settings: RunSettings, me: Member, spec: TaskSpec, caps: TaskCaps, sandbox: bool) -> Deny | None:
    if (settings.sandbox == "require" or caps.sandbox) and spec.access.as_me:
        source = "its policy" if caps.sandbox else "its setting tasks.sandbox"
        return Deny("sandbox", f"{me.name} runs nothing as you, since {source} requires a sandbox; use --isolated")
    if spec.access.ports and sandbox and caps.network_of(settings.network) == "off":
        return Deny("network", f"--reach needs a network, which tasks.network or the policy of {me.name} turns off")
    if (settings.sandbox == "require" or caps.sandbox) and not sandbox:
        return Deny("sandbox", f"{me.name} runs this task only in a sandbox and has none; there: hivemesh doctor")
    if spec.kind not in (KIND_RUN, KIND_AGENT, *INPUT_KINDS):
        return Deny("kind", f"{me.name} does not know this kind of task")
    if spec.agent is not None and sandbox and caps.network_of(settings.network) == "off":
        hint = "to change that, set tasks.network there, or network=on in the policy line for the task"
        return Deny(
            "network",
            f"{me.name} runs this task without network, and {spec.agent.agent} needs it to reach its model; {hint}",
        )
    why = denied_variable(me.name, spec.env, settings.env, as_me=spec.access.as_me)
    return Deny("env", why) if why else None
