"""Decides whether a task asks for a kept workspace: by its option, or by the answer stored for the clone."""

from __future__ import annotations

from dataclasses import replace

from mesh.base.crypto import digest
from mesh.base.errors import Usage
from node.base.messages.workspace import WorkspaceSpec
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task


def workspace_name(context: TaskContext, origin: bytes, conversation: bytes = b"") -> bytes:
    """Name the workspace of a work tree, or of a conversation that began in it."""
    return digest(origin, conversation, size=16, key=context.signing_key.seed, person=b"hivemesh-ws")


def with_workspace(
    context: TaskContext, task: Task, option: str, *, is_agreed: bool, is_apart: bool = False
) -> tuple[Task, tuple[str, ...]]:
    """Add the workspace to a new task, and return it with notes for the user.

    Args:
        context: Shared dependencies of the task code.
        task: The task; one that continues a conversation still has the earlier task's workspace.
        option: ``warm``, ``fresh`` or empty.
        is_agreed: The task gets a workspace without an option.
        is_apart: It does not get the usual one of its work tree.

    Raises:
        Usage: The option is given for a task without files.
    """
    spec, worker = task.spec, context.directory.member(task.worker)
    if option and spec.tree is None:
        raise Usage(f"--{option} needs a git repository whose files are sent", hint=f"leave out --{option}")
    if not (option or is_agreed) or spec.terminal is not None or worker is None:
        return task, ()
    if option != "fresh" and (spec.cluster or not worker.mine):
        why = "is a cluster" if spec.cluster else "is another person's"
        note = f"the task gets a new checkout: {spec.cluster or worker.name} {why}, and keeps no workspace"
        return replace(task, spec=replace(spec, workspace=None)), (note,) if option else ()
    conversation = task.key.task if spec.agent else b""
    if is_apart:
        conversation += b"apart"
    name = workspace_name(context, task.origin, conversation)
    workspace = WorkspaceSpec(spec.workspace.name if spec.workspace else name, option == "fresh")
    return replace(task, spec=replace(spec, workspace=workspace)), ()
