"""Conversations of agents whose tasks have ended, stored by the worker so that a later task can continue them.

An agent writes its conversation to the task's home, which is deleted with the task. So the file is copied out
first. It is treated as untrusted: no link is followed, and only the files of a session are read.
"""

from __future__ import annotations

import errno
import os
import shutil
import stat
from collections.abc import Container, Iterator, Sequence
from contextlib import ExitStack, suppress
from fnmatch import fnmatchcase
from itertools import islice
from pathlib import Path

import trio

from mesh.base.errors import OurFault
from mesh.base.names import TaskId
from node.base.agents.catalog import task_part
from node.base.agents.registry import get_agent
from node.base.agents.session_files import PLANS, SUBAGENTS, TODOS, TOOL_RESULTS, Place, place_of
from node.base.messages.agents import AgentReport
from node.base.system.files import inner_place, opened_folder, opened_inner
from node.base.system.open_at import open_file, open_inner, overwrite_file, read_file
from node.tasks.state.context import TaskContext
from node.tasks.state.task import WORKED, Key, Task
from node.tasks.state.terminal_spec import agent_of

CONVERSATION_FILE = "conversation"
"""Name of the conversation file in the task's directory."""
SESSION_FILES = f"{CONVERSATION_FILE}.files"
"""Folder beside it with the session's other files, such as its plan, by their paths in the home."""
CONVERSATION_BYTES_MAX = 64 << 20
"""Size of a conversation that is stored; a longer one cannot be continued."""
NAMES_MAX = 64
"""Number of file names that are read in each directory of an agent."""
_CONTINUED = (PLANS, TODOS, TOOL_RESULTS)


async def save_conversation(context: TaskContext, task: Task, session: str) -> bool:
    """Copy an agent's conversation out of the task's home; returns whether it can be continued.

    Args:
        context: Shared dependencies of the task code.
        task: Task that has ended and whose home still exists.
        session: Validated id of the conversation.
    """
    try:
        return await trio.to_thread.run_sync(_save, context, task, session)
    except OSError:
        return False


def _save(context: TaskContext, task: Task, session: str) -> bool:
    return all(_save_file(context, task, session, one) for one in ("", *task_part(agent_of(task.spec)).companions))


def _save_file(context: TaskContext, task: Task, session: str, ending: str) -> bool:
    found = next(open_conversations(context, task, session, ending), -1)
    if found < 0:
        return bool(ending)  # A companion need not exist.
    with os.fdopen(found, "rb") as source, context.opened(task) as at:
        if os.fstat(found).st_size > CONVERSATION_BYTES_MAX:
            return False
        with overwrite_file(at, CONVERSATION_FILE + ending) as copy:
            copy.write(source.read(CONVERSATION_BYTES_MAX))
    return True


async def save_session_files(context: TaskContext, task: Task) -> str:
    """Copy a session's other files out of the task's home; returns a note for the user if some are missing."""
    folder = context.folder_of(task.key)
    try:
        await trio.to_thread.run_sync(
            _copy_session_files, agent_of(task.spec), folder / "home", folder / SESSION_FILES, (*_CONTINUED, SUBAGENTS)
        )
    except OSError as error:
        return f"not all of the agent's to-dos, tool results and sub-agent transcripts are kept: {error.strerror}. "
    return ""


def _copy_session_files(agent: str, source: Path, target: Path, places: Container[Place | None]) -> None:
    """Copy the regular files of some kinds between homes, up to the size of a conversation; raises OSError."""
    room_bytes = CONVERSATION_BYTES_MAX
    try:
        with opened_folder(source) as top:
            for parent, folders, names, at in os.fwalk(get_agent(agent).folder, dir_fd=top):
                folders.sort(key=lambda name: name == "projects")  # The large files last.
                for name in names:
                    path, found = f"{parent}/{name}", os.lstat(name, dir_fd=at)
                    if place_of(path) not in places or not stat.S_ISREG(found.st_mode) or found.st_nlink > 1:
                        continue
                    if (room_bytes := room_bytes - max(found.st_size, 4096)) < 0:
                        raise OSError(errno.EFBIG, f"they are over {CONVERSATION_BYTES_MAX >> 20} MiB")
                    target.mkdir(mode=0o700, exist_ok=True)
                    with (
                        opened_folder(target) as there,
                        inner_place(there, os.fsencode(path), make=True) as (inside, _),
                        overwrite_file(inside, name) as copy,
                    ):
                        copy.write(read_file(at, name, found.st_size))
    except FileNotFoundError:
        return  # The session has none.
    except RecursionError:
        raise OSError(errno.ELOOP, "their folders are too deep") from None


def open_conversations(context: TaskContext, task: Task, session: str = "", ending: str = "") -> Iterator[int]:
    """Open the conversations in a task's home, or the one with an id; the caller closes each descriptor.

    Raises:
        OSError: The agent's directory cannot be opened.
    """
    assert task.spec.agent is not None, "only agents have conversations"
    agent = task.spec.agent.agent
    pattern = task_part(agent).conversation.format(session=session or "*") + ending
    parts = f"home/{get_agent(agent).folder}/{pattern}".split("/")
    with ExitStack() as stack, context.opened(task) as at:
        here = at
        while len(parts) > 1 and "*" not in parts[0]:
            here = open_inner(here, parts.pop(0))
            stack.callback(os.close, here)
        yield from _open_matching(here, parts)


def _open_matching(at: int, parts: Sequence[str]) -> Iterator[int]:
    """Open the files below a directory that match a pattern for each part of their path."""
    with os.scandir(at) as entries:
        names = [entry.name for entry in islice(entries, NAMES_MAX) if fnmatchcase(entry.name, parts[0])]
    for name in sorted(names, reverse=True):
        try:
            if len(parts) == 1:
                yield open_file(at, name)
            else:
                with opened_inner(at, name) as inner:
                    yield from _open_matching(inner, parts[1:])
        except OSError:
            continue


def earlier_task(context: TaskContext, task: Task) -> Task | None:
    """Return the task whose conversation this one continues: it has the same requester and agent and a stored
    conversation.
    """
    agent_request = task.spec.agent
    if agent_request is None or agent_request.continues is None:
        return None
    attempts = context.store.attempts(Key(WORKED, task.key.requester, TaskId(agent_request.continues), 1))
    for before in reversed(attempts):
        same = before.spec.agent is not None and before.spec.agent.agent == agent_request.agent
        if same and before.agent is not None and before.agent.session:
            return before
    return None


def earlier_tasks(context: TaskContext, task: Task) -> Iterator[Task]:
    """Yield the earlier tasks of a conversation, newest first."""
    seen = {task.key.task}
    while (before := earlier_task(context, task)) is not None and before.key.task not in seen:
        yield before
        seen.add(before.key.task)
        task = before


def earlier_usage(context: TaskContext, task: Task) -> AgentReport:
    """Add up the cost and tokens of the earlier tasks of a conversation, if its agent reports totals."""
    if not task_part(agent_of(task.spec)).reports_totals:
        return AgentReport()
    cost_micro = input_tokens = output_tokens = 0
    for report in (before.agent for before in earlier_tasks(context, task) if before.agent is not None):
        cost_micro += report.cost_micro or 0
        input_tokens += report.input_tokens
        output_tokens += report.output_tokens
    return AgentReport(cost_micro=cost_micro, input_tokens=input_tokens, output_tokens=output_tokens)


def link_earlier_trees(context: TaskContext, task: Task) -> list[str]:
    """Link the directories in which the agent worked earlier to the task's tree, since the conversation contains their
    paths.

    Only needed without mounts, with which the tree has the same path in all tasks.

    Returns:
        The paths that lead to the task's tree now.
    """
    linked = []
    for before in earlier_tasks(context, task):
        with context.opened(before) as at, suppress(OSError):
            with suppress(FileNotFoundError):
                os.unlink("tree", dir_fd=at)
            os.symlink(context.folder_of(task.key) / "tree", "tree", dir_fd=at)
            linked.append(str(context.folder_of(before.key) / "tree"))
    return linked


def restore_conversation(context: TaskContext, before: Task, home: Path) -> str:
    """Copy an earlier conversation to where the task's agent looks for it.

    Args:
        context: Shared dependencies of the task code.
        before: Task from :func:`earlier_task`.
        home: Home of the new task, in which nothing runs yet.

    Returns:
        Id of the conversation.

    Raises:
        OurFault: The file cannot be copied.
    """
    assert before.spec.agent is not None, "only agents have conversations"
    assert before.agent is not None, "earlier_task only returns tasks with a report"
    agent, session = before.spec.agent.agent, before.agent.session
    path = f"{get_agent(agent).folder}/{task_part(agent).restored.format(session=session)}"
    try:
        for ending in ("", *task_part(agent).companions):
            if not ending or os.path.lexists(context.folder_of(before.key) / f"{CONVERSATION_FILE}{ending}"):
                _restore_file(context, before, CONVERSATION_FILE + ending, home, path + ending)
        _copy_session_files(agent, context.folder_of(before.key) / SESSION_FILES, home, _CONTINUED)
    except OSError as error:
        raise OurFault(
            f"the earlier conversation cannot be copied into the task's home: {error.strerror}", hint="check the disk"
        ) from error
    return session


def _restore_file(context: TaskContext, before: Task, kept_name: str, home: Path, path: str) -> None:
    with opened_folder(home) as at, inner_place(at, path.encode(), make=True) as (inside, name):
        fd = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600, dir_fd=inside)
    with (
        os.fdopen(fd, "wb") as copy,
        context.opened(before) as kept,
        os.fdopen(open_file(kept, kept_name), "rb") as source,
    ):
        shutil.copyfileobj(source, copy)
