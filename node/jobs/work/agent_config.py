"""The instructions and settings of a job's agents. They come from its base, so no step changes them for another."""

from __future__ import annotations

from dataclasses import replace

from mesh.base.printable import truncate
from node.base.agents.catalog import JOB_AGENTS
from node.base.agents.registry import title_of
from node.base.git.repository import Repository, find_repository
from node.base.messages.access import Access
from node.jobs.work.ports import JobSite
from node.tasks.requester.agent_config import ConfigSource, collect_config, with_agent_config
from node.tasks.requester.clone_answer import load_answer
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

_EACH_ITS_OWN = (
    "a job may use every installed agent, each with its own instructions, permissions and model; only what "
    "is denied to one is denied to all. To choose the agents: hivemesh job models"
)


def _is_auto(context: TaskContext, site: JobSite, repository: Repository) -> bool:
    """Check for ``--auto``, or for the clone's answer, which holds only for the person's own tree."""
    return not site.by_agent and (site.is_auto or bool(site.base and load_answer(context.store, repository).auto))


async def with_step_config(context: TaskContext, site: JobSite, repository: Repository, task: Task) -> Task:
    """Store the configuration for the new task of a step, whose note then names what its agent lacks."""
    spec, step = task.spec, task.spec.step
    # A check runs what the writers wrote, so it has the internet only if they do.
    if step and not step.read_only and _is_auto(context, site, repository):
        task = replace(task, spec=replace(spec, access=Access(optional_auto=True)))
    if spec.agent is None or step is None:
        return task
    task, lines = await with_agent_config(context, task, repository, site.first_commit or str(spec.tree))
    lines = tuple(f"for {title_of(spec.agent.agent)}, {line}" for line in lines)
    note = truncate("; ".join(filter(None, (step.note, *lines))), 400)
    return replace(task, spec=replace(task.spec, step=replace(step, note=note)))


async def left_out_notes(context: TaskContext, site: JobSite) -> list[str]:
    """Name what each agent lacks as a writer of a new job; raises Refused if its files cannot be read."""
    if (repository := await find_repository(context.own_git, site.top)) is None:
        return []
    is_auto, notes = _is_auto(context, site, repository), []
    source = ConfigSource(repository, commit=site.first_commit, is_auto=is_auto, by_agent=site.by_agent, is_job=True)
    has_settings = False
    for agent in JOB_AGENTS:
        config, line = await collect_config(context, agent, source)
        has_settings = has_settings or bool(config.files or config.deny or config.model)
        if line:
            notes.append(f"for {title_of(agent)}, {line}")
    if has_settings:
        notes.append(_EACH_ITS_OWN)
    return notes
