"""Chooses the machines of a run and starts one task on each."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace

import trio

from mesh.base.errors import Usage
from mesh.base.ports import Member
from node.base.operations.call import Call
from node.base.peers.machine_names import NoSuchMachine, find_machine
from node.tasks.arguments import check_owners, request_of, words_of
from node.tasks.handlers import ANY, TaskHandlers
from node.tasks.requester.request import RunRequest
from node.tasks.several.parts import Part, PartsFollower

MACHINES_MAX = 64
"""Machines of one run, each as often as it is named; more are a usage error."""


@dataclass(frozen=True, slots=True)
class Plan:
    """The parts of a run: first one for each request, then those of machines that did not answer."""

    parts: list[Part]
    requests: list[RunRequest]


def split_names(text: str, members: Sequence[Member]) -> list[str]:
    """Split a word at its commas, unless it names a machine as a whole; raises Usage."""
    if "," not in text:
        return [text]
    try:
        find_machine(text, members)
    except NoSuchMachine:
        names = [name.strip() for name in text.split(",") if name.strip()]
        if len(names) > 1 and ANY in map(str.lower, names):
            raise Usage("`any` cannot stand in a list of machines", hint="hivemesh run any --all -- CMD") from None
        return names or [text]
    return [text]


async def make_plan(commands: TaskHandlers, call: Call) -> Plan:
    """Find the machines of a call and make their requests; raises Usage or Refused."""
    argv, splits = words_of(call, "argv"), call.flag("split")
    missing: list[Part] = []
    if call.flag("all"):
        workers, missing = await _all_workers(commands, call)
    else:
        names = split_names(call.text("node", bytes_max=8192), [commands.replica.me, *commands.replica.members()])
        workers = [await commands.find_worker(call, name) for name in names]
    if len(workers) > MACHINES_MAX:
        raise Usage(f"a run has at most {MACHINES_MAX} machines, and this one would have {len(workers)}")
    if not splits and len({(member.node, cluster) for member, cluster in workers}) < len(workers):
        raise Usage("a machine is named twice", hint="name it once, or add --split to give it two parts")
    check_owners(call, [member for member, _ in workers])
    plan = Plan([], [])
    for number, (member, cluster) in enumerate(workers, 1):
        shard = (number, len(workers)) if splits else None
        plan.requests.append(replace(request_of(call, argv, member, cluster), shard=shard))
        text = f"{number}/{len(workers)}" if splits else None
        plan.parts.append(Part(cluster or member.name, text, label=cluster or member.unique_name))
    plan.parts.extend(missing)
    return plan


async def _all_workers(commands: TaskHandlers, call: Call) -> tuple[list[tuple[Member, str]], list[Part]]:
    choice = await commands.pick(call, asks_all=True)
    chosen = [one for one in choice.candidates if not one.why_not]
    left_out = [one for one in choice.candidates if one.why_not]
    members = {member.node: member for member in commands.replica.members()}
    # Nobody waits for an ephemeral machine that has gone.
    has_gone = {node for node, member in members.items() if member.is_ephemeral and member.state != "live"}
    missing = []
    if not call.flag("split"):
        # With --split the other machines run the whole suite. Without it, a result is missing.
        silent = [one for one in left_out if one.is_silent and one.node in members.keys() - has_gone]
        missing = [Part(members[one.node].name, why_not=one.why_not, label=one.name) for one in silent]
        left_out = [one for one in left_out if one not in silent]
    elif any(not one.why_waits for one in chosen):
        left_out += [one for one in chosen if one.why_waits]
        chosen = [one for one in chosen if not one.why_waits]
    for one in left_out:
        await call.note(f"not on {one.name}: {one.why_not or one.why_waits}")
    return [(members[one.node], "") for one in chosen], missing


async def start_plan(commands: TaskHandlers, call: Call, plan: Plan) -> PartsFollower:
    """Start the tasks of a plan from one snapshot, and tell the caller; if one is refused here, none runs."""
    submitted = await commands.tasks.submitter.start_together(plan.requests)
    keys = [one.task.key for one in submitted]
    follower = PartsFollower(commands, call, [*keys, *[None] * (len(plan.parts) - len(keys))])
    try:
        for one in submitted:
            await commands.progress.report_sent(call, one)
        parts = [
            {"name": part.name, "shard": part.shard, "task": task, "detail": part.why_not or None}
            | ({"label": part.label} if part.label != part.name else {})
            for part, task in zip(plan.parts, follower.tasks_json(), strict=True)
        ]
        event = {"kind": "parts", "parts": parts, "top": os.fsdecode(submitted[0].task.origin)}
        await call.event(event if call.agent is None else event | {"by_agent": True})
    except BaseException:
        # The caller has gone without having learned of them.
        with trio.CancelScope(shield=True):
            await follower.cancel()
        raise
    return follower
