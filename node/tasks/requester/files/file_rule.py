"""Decides whether a path is sent with a task, from the clone's answer, the kind of task and the machine. No I/O."""

from __future__ import annotations

from enum import Enum, auto

from mesh.base.ports import Member
from node.base.config.sandbox_paths import is_below
from node.tasks.requester.files.clone_answer import BUILD_DESPITE_DENIAL, BUILD_NO, CloneAnswer, asked_id
from node.tasks.requester.request import Use
from node.tasks.state.task import Task

ANY_FOLDER = "**/"
"""In the pattern of some builds, stands for any folders."""


class Kind(Enum):
    """The kinds of files that a task gets only by the clone's answer."""

    IGNORED = auto()
    PRIVATE = auto()
    """A secret or a local package, which is sent only if approved by name."""


def may_receive_ignored(member: Member | None) -> bool:
    """Check for one of the owner's permanent members, the only machines that get ignored files by the answer."""
    if member is None or not (member.is_in_fleet and "member" in member.roles):
        return False
    return not member.is_ephemeral


def should_send(
    answer: CloneAnswer, path: str, kind: Kind, use: Use, member: Member | None, *, has_denials: bool = False
) -> bool | None:
    """Return whether a path is sent; None if that needs an approval, and nobody has answered yet.

    A folder has a final slash, and the empty path stands for all ignored files. ``has_denials`` says that a delegated
    agent may not read a file of its task, which a build could contain.
    """
    if answer.withholds(path):
        return False
    if use is Use.OTHER or member is None or not may_receive_ignored(member):
        return False
    if kind is Kind.PRIVATE:
        for_use = answer.agents_paths if use is Use.AGENTS_COMMAND else True
        if for_use is False or any(is_below(path, agreed) for agreed in answer.paths):
            return for_use
        return False if asked_id(path) in answer.asked else None
    if use is Use.DELEGATE:
        given = {letter for pattern, letter in answer.builds.items() if _is_in_build(path, pattern)}
        if BUILD_NO in given:
            return False
        is_agreed = BUILD_DESPITE_DENIAL in given if has_denials else bool(given)
        return is_agreed or None
    for_commands = answer.folder.answer_for(member.node)
    if use is Use.COMMAND or for_commands is False:
        return for_commands
    for_agents = answer.agents_folder.answer_for(member.node)
    return for_commands if for_agents else for_agents


def is_approved(answer: CloneAnswer, name: str, member: Member | None) -> bool:
    """Check that a private file of the tree or of ``--with`` is approved for a machine."""
    if name not in answer.private or member is None or not member.mine:
        return False
    return answer.private[name] or may_receive_ignored(member)


def is_still_allowed(answer: CloneAnswer, task: Task, member: Member | None, path: str) -> bool:
    """Check that an extra file of a stored task has not been declined for a machine."""
    extra = task.spec.extra_files
    assert extra is not None
    around = [name for name in extra.names if is_below(path, name) or (name == "." and not extra.is_whole)]
    if typed := [name for name in around if name not in extra.lasting_names]:
        # ``--with`` overrides a no to its path or to a folder above it.
        declined = [other for other in answer.withheld if is_below(path, other)]
        return all(any(is_below(name, other) for name in typed) for other in declined)
    use = Use.AGENTS_COMMAND if task.agent_depth else Use.COMMAND
    if task.spec.agent:
        use = Use.DELEGATE
    # It had a yes, and is without an answer only while --ask-setup asks again.
    return should_send(answer, path, Kind.PRIVATE if around else Kind.IGNORED, use, member) is not False


def waits_with_declined_option(answer: CloneAnswer, task: Task) -> bool:
    """Check for a task that has not started, and has ``--auto`` or ports by an approval that was revoked."""
    access = task.spec.access
    if task.final or task.started_ms is not None or task.spec.step:  # A job may have its own --auto.
        return False
    return bool((access.optional_auto and answer.auto is False) or (access.optional_ports and answer.ports == []))


def _is_in_build(path: str, pattern: str) -> bool:
    above, has_wildcard, name = pattern.partition(ANY_FOLDER)
    if has_wildcard:
        return path.startswith(above) and f"/{name}" in f"/{path.removeprefix(above)}"
    return path.startswith(pattern)
