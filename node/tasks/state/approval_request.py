"""A task's approval request: its text and digest, and the rules for answers to it and to its agent's prompts.

An answer is valid if all of this holds (docs/internals/threats.md, "Delegated work"):

- It is signed by a machine with the role ``member`` that may answer here: one in the setting ``answer_from``, or
  without that setting any machine of the worker's owner.
- That machine did not make the request itself, and gives no more than it has (:mod:`node.base.peers.approvals`).
- Its digest matches everything that would run.
- The request is still open and the answer has not expired.

A request that is too long to be shown completely on another machine can only be denied there.
"""

from __future__ import annotations

import dataclasses
import os
import shlex

from mesh.base.codec import encode
from mesh.base.crypto import digest
from mesh.base.errors import Refused
from mesh.base.names import base32, suffix
from mesh.base.ports import Member
from mesh.base.printable import duration, escaped_exactly, truncate
from node.base.config.policy_rules import NO_CAPS, NONE, person_text, write_line
from node.base.messages.tasks import (
    NO_LIMIT_S,
    SHOWN_BYTES_MAX,
    WHAT_BYTES_MAX,
    AnswerBody,
    TaskSpec,
    WaitingBody,
    seconds_or_none,
)
from node.inbox.check_answer import ALLOW, check_expiry
from node.tasks.state.agent_spec import limit_budget
from node.tasks.state.task import Task

OPEN_ASKS_MAX = 5
"""Number of open approval requests of one requester; its next task is refused until one is answered."""


def command_line(spec: TaskSpec) -> str:
    """Format a task as one line for people: a command quoted for the shell, or an agent with its options and prompt."""
    agent_request = spec.agent
    if (terminal := spec.terminal) is not None:
        options = [
            ("--model", terminal.model),
            ("--effort", terminal.effort),
            ("--login", terminal.login),
            ("--fork" if terminal.fork else "--resume", terminal.resume),
        ]
        options += [
            ("--dir", os.fsdecode(terminal.path)),
            ("--worktree", terminal.worktree),
            ("--from", terminal.start),
        ]
        options.append(("--prompt", terminal.prompt))
        words = [terminal.agent, *(word for pair in options if pair[1] for word in pair)]
        return escaped_exactly(shlex.join([*words, "--", *terminal.options] if terminal.options else words))
    if agent_request is None:
        return escaped_exactly(shlex.join(argument.decode("utf-8", "surrogateescape") for argument in spec.argv))
    budget = f"{agent_request.budget_cents / 100:.2f}" if agent_request.budget_cents else ""
    options = [
        ("--model", agent_request.model),
        ("--effort", agent_request.effort),
        ("--login", agent_request.login),
        ("--budget-usd", budget),
        *(("--allow", rule) for rule in agent_request.rules),
    ]
    return escaped_exactly(
        shlex.join([agent_request.agent, *(word for pair in options if pair[1] for word in pair), agent_request.prompt])
    )


def ask_digest(task: Task, *, sandbox: str, output_bytes_max: int) -> bytes:
    """Hash everything that an approval covers: command, requester, worker, sandbox, limits and policy limits."""
    return digest(
        encode(task.spec),
        task.key.requester,
        task.key.task,
        b"%d" % task.key.attempt,
        task.worker,
        sandbox.encode(),
        b"%d" % output_bytes_max,
        encode(task.caps),
        *([b"agent"] if task.agent_depth else []),
        person=b"hivemesh-ask",
    )


def waiting_body(
    task: Task,
    digest_shown: bytes,
    *,
    requester: Member | None,
    worker: str,
    sandbox: str,
    since_ms: int,
    full: bool = False,
) -> WaitingBody:
    """Build the inbox item of a task that waits for approval.

    Args:
        task: Task in the state ``asking``.
        digest_shown: Digest from :func:`ask_digest`.
        requester: Requesting machine; another person's machine is marked as such.
        worker: Name of this machine.
        sandbox: Label from :func:`node.tasks.launcher.bwrap.sandbox_label`; ``none`` is written in capitals.
        since_ms: Time since which the task waits.
        full: Keep the complete text, for this machine's own screen; otherwise shorten it to fit into a record.

    Returns:
        The inbox item.
    """
    command = command_line(task.spec)
    work = f"{task.spec.agent.agent} to work" if task.spec.agent else "to run a command"
    if task.spec.terminal is not None:
        work = "a terminal"
    who = f"an agent on {_who(requester)}" if task.agent_depth else _who(requester)
    what = escaped_exactly(f"{who} wants {work} on {worker} {_where(task)}{_env_names(task)}{_limits(task, sandbox)}")
    if (step := task.spec.step) is not None:
        # The answer covers the whole job, so its first task is only an example, and may be cut.
        work = "planners and reviewers" if step.read_only and sandbox == "none" else "agents and commands"
        work = f"wants to run all {work} of job {step.job[:12]} in {task.spec.project or 'a repository'} on {worker}"
        what = escaped_exactly(
            f"{who} {work}, {'WITHOUT A SANDBOX' if sandbox == 'none' else f'in a sandbox ({sandbox})'}"
            f"{step.title and f': {step.title}'}"
        )
        first = truncate(command, SHOWN_BYTES_MAX // 4) if task.spec.agent is None else task.spec.agent.agent
        command = escaped_exactly(f"{first}  # step {step.step}, the first there")
        if step.commands:
            command = escaped_exactly(f"{step.commands}  # the job's own commands; first there: {first}")
    clipped = (what, command) if full else (truncate(what, WHAT_BYTES_MAX), truncate(command, SHOWN_BYTES_MAX))
    return WaitingBody(
        kind="task",
        request=task.request,
        session=None,
        task=task.key.task,
        requester=task.key.requester,
        what=clipped[0],
        command=clipped[1],
        complete=clipped == (what, command),
        digest=digest_shown,
        since_ms=since_ms,
    )


def _who(requester: Member | None) -> str:
    if requester is None:
        return "a machine"
    return (
        requester.label
        if requester.mine
        else f"{requester.label} of {requester.owner_name}~{suffix(requester.owner)}, ANOTHER PERSON,"
    )


def _where(task: Task) -> str:
    spec = task.spec
    if spec.terminal is not None and not spec.tree:
        return (
            f"in its own checkout of {spec.project}"
            if spec.repository and not spec.terminal.path
            else "in a folder of its own"
        )
    if not spec.tree:
        return "in an empty directory"
    folder = f" in {os.fsdecode(spec.folder)}" if spec.folder else ""
    setup = f", after its setup script {spec.setup.hex()[:12]}" if spec.setup else ""
    if spec.auto_setup is not None:
        setup += "".join(f", after `{install}`" for install in spec.auto_setup.installs) + ", with automatic setup"
    if spec.workspace is not None and not spec.workspace.is_fresh:
        setup += ", with the ignored files of its last run"
    if spec.extra_files is not None:
        setup += f", with the files {shlex.join(spec.extra_files.names)}"
    return f"with the tree {spec.tree[:12]} of {spec.project or 'a repository'}{folder}{setup}"


def _env_names(task: Task) -> str:
    return f", with its own {', '.join(task.spec.env)}" if task.spec.env else ""


def _limits(task: Task, sandbox: str) -> str:
    sandbox_text = "WITHOUT A SANDBOX" if sandbox == "none" else f"in a sandbox ({sandbox})"
    access = task.spec.access
    if access.as_me:
        sandbox_text = "AS YOU, WITHOUT A SANDBOX"
    if ports := sorted({*access.ports, *access.optional_ports}):
        sandbox_text += f", with the local port {', '.join(map(str, ports))}"
    if access.wants_auto and sandbox != "none":
        sandbox_text += ", with --auto"
    if task.spec.agent_config is not None and task.spec.agent_config.attached:
        sandbox_text += f", with the files {escaped_exactly(shlex.join(task.spec.agent_config.attached))}"
    if access.gpu:
        sandbox_text += ", with the GPU"
    limit_s = task.caps.limit_s(task.spec.wanted_s)
    if limit_s == NO_LIMIT_S or (task.spec.terminal is not None and not task.agent_depth):
        return f", with no time limit, {sandbox_text}"
    return f", for up to {duration(limit_s)}, {sandbox_text}"


def policy_line(task: Task, requester: Member, allowed: bool, *, sandboxed: bool, network: str) -> str:
    """Build the policy line for an answer with ``--always``. It covers only what the person saw.

    Args:
        task: Task that waited for approval.
        requester: Machine that requested the task.
        allowed: The person's decision.
        sandboxed: Whether the task would have run in a sandbox.
        network: Network access that it would have had there.

    Returns:
        The line. It names the person, the repository, the project and the agent; a line that allows also has the
        sandbox, the time limit and the cost limit.
    """
    spec = task.spec
    narrowing = [("repository", base32(spec.repository) if spec.repository else NONE)]
    narrowing += [("project", spec.project)] * bool(spec.project) + [
        ("agent", spec.agent.agent if spec.agent else NONE)
    ]
    caps = NO_CAPS
    if allowed:
        seen = network if sandboxed else task.caps.network
        cost_cents = limit_budget(spec.agent, task.caps).budget_cents if spec.agent else 0
        caps = dataclasses.replace(
            task.caps,
            sandbox=sandboxed,
            network=seen,
            timeout_s=seconds_or_none(task.caps.limit_s(spec.wanted_s)) or 0,
            cost_cents=cost_cents,
        )
    return write_line(
        "allow" if allowed else "deny", person_text(requester.owner_name, requester.owner), narrowing, caps
    )


def check_answer(answer: AnswerBody, waiting: WaitingBody, *, remote: bool, now_ms: int) -> Refused | None:
    """Check an answer against the open request of a task or its agent; the inbox has checked the signature.

    Args:
        answer: Answer to check.
        waiting: Request as it is shown.
        remote: True if the answer came from another machine.
        now_ms: Wall clock time.

    Returns:
        None if the answer is valid, else its refusal.
    """
    if answer.digest != waiting.digest:
        return Refused("the task differs from what was shown; look at the request again", reason="changed")
    if expired := check_expiry(answer, now_ms):
        return expired
    if remote and answer.decision == ALLOW and not waiting.complete:
        return Refused(
            "the command is too long to be shown completely on another machine; allow it on the machine that runs it",
            reason="incomplete",
        )
    return None


def journal_fields(task: Task) -> dict[str, object]:
    """Return the fields that a task adds to the journal rows of its requests."""
    return {"project": task.spec.project or None, "agent": task.spec.agent.agent if task.spec.agent else None}
