"""The result of a job that has pull requests: their heads, with the fixes and with other people's commits."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.printable import one_line
from node.base.git.command import GitFailed
from node.jobs.branch.branch import JobBranch
from node.jobs.branch.target import branch_tip
from node.jobs.delivery.branches import Branches
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import open_forge
from node.jobs.state.job import Job
from node.jobs.state.stack import Stack, link_of

READ_S = 30.0
"""Time in which the forge must tell the heads; after it the last known ones are used."""


async def read_heads(job: Job, job_branch: JobBranch, stack: Stack, settings: ForgeSettings) -> tuple[str, str, str]:
    """Read the heads of a stack as one commit, and bring the states and the commits of others in ``stack`` up to date.

    Returns:
        That commit, the newest one that it shares with the user's branch, and why the forge was not read, or nothing.

    Raises:
        Refused: The heads conflict with each other.
    """
    trouble = f"it did not answer within {READ_S:.0f} s"
    branches = Branches(job_branch, stack.site, settings)
    try:
        with trio.move_on_after(READ_S):
            await _fetch(job_branch, branches, stack, settings)
            trouble = ""
    except MeshError as error:
        trouble = one_line(error.message, 300)
    commit = await _combined(job, branches, stack)
    base = shared = job.base
    if tip := await branch_tip(job_branch.context.own_git, Path(job_branch.base.top), job_branch.base.branch):
        with suppress(GitFailed):  # They may have nothing in common.
            shared = await branches.fork_point(commit, tip)
    # A head may have merged the branch, and resolved a conflict that would come back with the job's own base.
    if shared != commit and await branches.contains(shared, job.base):
        base = shared
    for layer in stack.layers:
        layer.others = []
    stack.layers[0].others = await branches.others(commit, job.line, shared)
    return commit, base, trouble


async def _fetch(job_branch: JobBranch, branches: Branches, stack: Stack, settings: ForgeSettings) -> None:
    forge = open_forge(stack.site, settings, job_branch.context.environment)
    for layer in stack.layers:
        if layer.pushed and not await branches.fetch(layer.branch) and layer.number:
            await branches.fetch(layer.branch, f"refs/pull/{layer.number}/head")
        if layer.number and layer.state != "passed":
            pull = await forge.pull(layer.number)
            layer.state = "merged" if pull.merged_at else "open" if pull.state == "open" else "closed"


async def _combined(job: Job, branches: Branches, stack: Stack) -> str:
    """Merge into each head what it lacks of the one below, and into the last the steps that no layer has yet."""
    results: dict[str, str] = {}
    for layer in stack.layers:
        head = (layer.pushed and await branches.last_seen(layer.branch)) or layer.pushed or layer.head
        if layer.follows in results:
            since = await branches.fork_point(head, layer.under)
            head = await _merged(branches, stack, head, results[layer.follows], since)
        results[layer.branch] = head
    taken = job.landings[stack.layers[-1].landings - 1].commit
    return head if taken == job.line else await _merged(branches, stack, job.line, head, taken)


async def _merged(branches: Branches, stack: Stack, upper: str, lower: str, since: str) -> str:
    if await branches.contains(upper, lower):
        return upper
    if await branches.contains(lower, upper):
        return lower
    if merged := await branches.merge(upper, lower, since, "Merge the job's pull requests"):
        return merged
    links = ", ".join(link_of(stack.site, one.number) for one in stack.layers if one.number)
    raise Refused(
        "a pull request of the job conflicts with a later stage, so the job has no single result",
        reason="conflict",
        hint=f"merge the earlier branch into the later one, and push: {links}",
    )
