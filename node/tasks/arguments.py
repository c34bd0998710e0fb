"""Reads the arguments of the calls that start a task."""

from __future__ import annotations

import os

from mesh.base.ports import Member
from mesh.base.quantities import parse_duration_s
from node.base.git.history import checked_history
from node.base.messages.access import Access
from node.base.messages.agents import AgentSpec
from node.base.messages.place import IN_EMPTY, IN_TOP, NOT_AT_ALL
from node.base.messages.private_paths import USUAL_UMASK
from node.base.messages.tasks import VALUES_BYTES_MAX, VARIABLES_MAX, TtySpec
from node.base.messages.terminals import CELLS_MAX
from node.base.operations.call import Call
from node.base.operations.questions import answers_of
from node.tasks.requester.attached_runs import waiting_agent
from node.tasks.requester.files.tree_consent import confirm_other_owners
from node.tasks.requester.placement import REQUIREMENTS_MAX
from node.tasks.requester.request import RunRequest
from node.tasks.requester.validate import checked_ports
from node.tasks.result_handlers import folder_of_call

ARGV_MAX = 4096
"""Arguments of a command; more are a usage error."""
ARGV_BYTES_MAX = 256 * 1024
"""Bytes of a command's arguments, or of a prompt; more are a usage error."""


def request_of(call: Call, argv: list[str], member: Member, cluster: str, agent: AgentSpec | None = None) -> RunRequest:
    """Read the arguments of a call that starts a task on a machine; raises Usage."""
    without_folder = IN_EMPTY if call.flag("empty_folder") else NOT_AT_ALL
    return RunRequest(
        member.node,
        argv,
        cwd=folder_of_call(call),
        tree=call.flag("tree"),
        ref=call.optional_text("ref", bytes_max=1024) or "",
        setup=not call.flag("no_setup"),
        setup_yes=call.flag("yes"),
        timeout_s=timeout_s_of(call),
        yes=call.flag("yes"),
        detach=call.flag("detach"),
        env=forwarded_env_of(call),
        agent=agent,
        artifacts=tuple(words_of(call, "artifacts")),
        calling_agent=waiting_agent(call),
        cluster=cluster,
        auto_setup=call.flag("auto_setup"),
        asks_again=call.flag("ask_setup"),
        ignored=call.flag("ignored") if "ignored" in call.args else None,
        answers=answers_of(call),
        workspace=workspace_of(call),
        history=checked_history(call.optional_text("history")),
        access=access_of(call),
        with_paths=tuple(words_of(call, "with")),
        keep_dirty=call.flag("keep_dirty"),
        umask=call.optional_integer("umask", low=0, high=0o777) or USUAL_UMASK,
        shard=(1, 1) if call.flag("split") else None,
        compares=call.flag("compare"),
        without_folder=IN_TOP if agent else without_folder,
        shell=_variables(call, "shell"),
        git_variables=_variables(call, "git_variables"),
    )


def _variables(call: Call, name: str) -> dict[str, str]:
    return dict(pair.partition("=")[::2] for pair in call.texts(name, count_max=16, bytes_max=ARGV_BYTES_MAX))


def words_of(call: Call, name: str) -> list[str]:
    """Read a list that may be as long as a command."""
    return call.texts(name, count_max=ARGV_MAX, bytes_max=ARGV_BYTES_MAX)


def requirements_of(call: Call) -> list[str]:
    """Read the values of ``--where``."""
    return call.texts("where", count_max=REQUIREMENTS_MAX, bytes_max=256)


def timeout_s_of(call: Call) -> int | None:
    """Read ``--timeout``; None if it is not given."""
    timeout = call.optional_text("timeout", bytes_max=16)
    return None if timeout is None else parse_duration_s(timeout)


def tty_of(call: Call) -> TtySpec:
    """Return size and type of the caller's terminal; 80 by 24 if it states none."""
    cols, rows = (call.optional_integer(name, low=0, high=CELLS_MAX) for name in ("cols", "rows"))
    term = call.optional_text("term", bytes_max=64) or ""
    return TtySpec(cols or 80, rows or 24, term if term.isprintable() else "")


def forwarded_env_of(call: Call) -> dict[str, bytes]:
    """Parse the variables to forward, each ``NAME=VALUE``; they are secret, so no error message contains a value."""
    pairs = [text.partition("=") for text in call.texts("env", count_max=VARIABLES_MAX, bytes_max=2 * VALUES_BYTES_MAX)]
    return {name: os.fsencode(value) for name, _, value in pairs}


def access_of(call: Call) -> Access:
    """Read the options that widen or narrow the sandbox."""
    ports = checked_ports(call.texts("reach", count_max=ARGV_MAX))
    return Access(call.flag("as_me"), call.flag("isolated"), call.flag("gpu"), ports, auto=call.flag("auto"))


def workspace_of(call: Call) -> str:
    """Return ``fresh``, ``warm``, or an empty string for neither option."""
    return next((option for option in ("fresh", "warm") if call.flag(option)), "")


def check_owners(call: Call, workers: list[Member], agent: AgentSpec | None = None) -> None:
    """Require a confirmation before files of a repository are sent to another person's machine.

    Raises:
        Refused: The directory is in a repository, or the request names files to send.
    """
    cwd, names_files = folder_of_call(call), bool(call.args.get("with"))
    sends_files = call.flag("tree") or (agent is not None and names_files)
    if not sends_files or cwd is None or call.flag("yes") or all(worker.mine for worker in workers):
        return
    if names_files or any((folder / ".git").exists() for folder in (cwd, *cwd.parents)):
        confirm_other_owners(workers, answers_of(call), "to confirm, add --yes; to send no files, add --no-tree")
