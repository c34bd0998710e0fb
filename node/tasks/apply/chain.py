"""Joins the tasks of a delegated conversation into one change, as ``git cherry-pick`` of each in turn would."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

from hive.redaction.redact import redact
from mesh.base.names import TaskId
from mesh.base.printable import first_few, one_line
from node.base.agents.prompt_text import as_written
from node.base.git.repository import Repository
from node.tasks.apply.commits import Delivery, replay
from node.tasks.apply.objects import Objects, open_scratch
from node.tasks.apply.plan import NAMED_MAX
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

TITLE_CHARS_MAX = 72
"""Characters of a prompt that become the title of a commit."""


@dataclass(frozen=True, slots=True)
class Chain:
    """One change, made by one task or by several of a conversation.

    Attributes:
        tasks: Oldest first.
        commits: The commit before the change, and then that after each task; ``back`` of the last task has them.
        left_out: Earlier tasks whose changes it lacks, and that are not applied.
        clashing: The last of those that it would have, if only a task in between had not been left out.
        later: The last follow-up that changed files too, unless it is applied.
    """

    tasks: Sequence[Task]
    commits: Sequence[str] = ()
    left_out: Sequence[Task] = ()
    clashing: Task | None = None
    later: Task | None = None

    def json(self) -> dict[str, list[str]]:
        """Convert it to the fields that scripts rely on."""
        notes = []
        if len(self.tasks) > 1:
            notes.append(f"one change from {len(self.tasks)} tasks of the conversation: {name_tasks(self.tasks)}")
        if self.left_out:
            notes.append(f"without the changes of its earlier {name_tasks(self.left_out)}, which you can apply by name")
        if self.later:
            notes.append(f"without the conversation's later changes; to include them, name {name_tasks([self.later])}")
        return {
            "tasks": [task.text_id for task in self.tasks],
            "earlier": [task.text_id for task in self.left_out],
            "notes": notes,
        }


def name_tasks(tasks: Sequence[Task]) -> str:
    """Name the first of some tasks for a message, and count the others."""
    return first_few([task.text_id[:12] for task in tasks], NAMED_MAX)


def with_changes(context: TaskContext, task: Task) -> Iterator[Task]:
    """Yield those of a task and the earlier ones of its conversation that changed files, newest first."""
    return (turn for turn in _back_from(context, task) if turn.result and turn.result.tip)


def turns_of(context: TaskContext, task: Task, others: Iterable[Task]) -> list[Task]:
    """List the tasks of a conversation, oldest first. Later ones are found among ``others``, in that order."""
    turns = {turn.key.task: turn for turn in reversed(list(_back_from(context, task)))}
    if task.spec.agent:
        for other in others:
            known = turns.get(other.key.task)
            is_newer = known is None or other.key.attempt > known.key.attempt
            if is_newer and other.spec.agent and other.spec.agent.continues in turns:
                turns[other.key.task] = other
    return list(turns.values())


def _back_from(context: TaskContext, task: Task) -> Iterator[Task]:
    seen = set()
    while task.key.task not in seen:
        seen.add(task.key.task)
        yield task
        # A job merges the turns of its steps itself.
        if task.spec.agent is None or task.spec.agent.continues is None or task.spec.step:
            return
        attempts = context.store.attempts(replace(task.key, task=TaskId(task.spec.agent.continues)))
        task = attempts[-1] if attempts else task


async def join(context: TaskContext, chain: Chain, author: Repository | None = None) -> Chain:
    """Give a chain its commits. With an ``author``, what an agent left uncommitted gets that user's name, and the
    prompt as its title.

    Raises:
        GitFailed, OSError: Git or the disk failed.
    """
    starts = [str(task.spec.tree) for task in chain.tasks]
    tips = [task.result.tip for task in chain.tasks if task.result]
    if author is None and starts[1:] == tips[:-1]:
        return replace(chain, commits=[starts[0], *tips])
    async with open_scratch(context) as scratch:
        folder = context.folder_of(chain.tasks[-1].key) / "back" / "objects"
        objects = Objects(context, scratch, folder, sha256=len(starts[0]) == 64)
        commits = starts[:1]
        for at, (task, start, tip) in enumerate(zip(chain.tasks, starts, tips, strict=True)):
            end = await _with_title(objects, task, tip, author) if author else tip
            if start != commits[-1]:
                trees = [(await objects.read_commit(commit)).tree for commit in (start, commits[-1], end)]
                _, conflicts = await objects.merge(*trees)
                if conflicts:
                    left_out = sorted([*chain.left_out, *chain.tasks[:at]], key=lambda one: one.created_ms)
                    return await join(context, Chain(chain.tasks[at:], (), left_out, chain.tasks[at - 1]), author)
                end = await replay(objects, Delivery(start, end, commits[-1]), trees[1], {})
            commits.append(end)
    return replace(chain, commits=commits)


async def _with_title(objects: Objects, task: Task, tip: str, author: Repository) -> str:
    if not (task.spec.agent and task.result and task.result.uncommitted and author.user_name and author.user_email):
        return tip
    title = one_line(redact(as_written(task.spec.agent.prompt)).strip().partition("\n")[0], TITLE_CHARS_MAX)
    last = await objects.read_commit(tip)
    parents = (await objects.run("rev-parse", f"{tip}^@")).decode().split()
    user = last.signature._replace(name=author.user_name, email=author.user_email)
    return await objects.write_commit(last.tree, parents, title or last.message, user)
