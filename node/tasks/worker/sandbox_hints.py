"""Hints for the user of a task that failed because of its sandbox, each with the option or setting that mends the
cause.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
from collections.abc import Iterable
from functools import partial

import trio

from mesh.base.printable import duration
from node.base.config.egress_rules import OFFLINE_MARK, REFUSED_MARK, UPSTREAM_MARK, is_place
from node.base.config.sandbox_paths import is_below, refused_path
from node.base.messages.tasks import has_setup, program_words
from node.base.system.open_at import read_file
from node.tasks.environment.toolchains import KNOWN, installation_of, is_shim
from node.tasks.launcher.bwrap import NETWORK_OFF, NETWORK_ON, proxy_variables, roots_of
from node.tasks.launcher.executor_handle import ExitStatus
from node.tasks.launcher.gpu import has_gpu
from node.tasks.launcher.mounts import credentials_in
from node.tasks.launcher.system_links import own_binds
from node.tasks.state.context import TaskContext
from node.tasks.state.failure_clues import SEARCHED_BYTES, find_clues_untrusted
from node.tasks.state.internet import has_internet_unasked
from node.tasks.state.output_reader import read_tail
from node.tasks.state.task import Task
from node.tasks.worker.access import reachable_ports
from node.tasks.worker.place import home_paths, is_persons_command
from node.tasks.worker.project_environment import (
    has_manifest,
    hidden_folders,
    load_environment,
    shown_binds,
    visible_path,
)
from node.tasks.worker.setup_script import INSIDE_HOME

_NO_GPU = re.compile(rb"(?i)no (cuda|gpu|nvidia|hip)|(cuda|gpu)s? (is |are )?(not |un)available|nvidia-smi has failed")
_NO_CONDA_ENVIRONMENT = re.compile(rb"Environment(Location|Name)NotFound|libmamba The given prefix does not exist")
_PROXY_VARIABLE = re.compile(rf"\b({'|'.join(proxy_variables(0))})\b".encode())
_IN_EVERY_TASK = ("PATH", "HOME", "USER", "LOGNAME", "LANG", "TERM", "TMPDIR", "PWD")

MISSING_CODE = 127
TAIL_BYTES = 2_048
"""Bytes at the end of a failed task's output that are searched for the cause."""
_NOT_FOUND = re.compile(
    rb"(?m)(?:^|: )['\xe2\x80\x98]*([\w./+-]{1,200})['\xe2\x80\x99]*: "
    rb"(?:command not found|not found|No such file or directory)\r?$"
)
_NO_MODULE = re.compile(rb"No module named|Cannot find (module|package)|MODULE_NOT_FOUND|: not found|command not found")
_REFUSED = re.compile(rb"(?i)\bE?403\b|tunnel|proxy")
_NEEDS_LOGIN = re.compile(
    rb"(?i)\bE401\b|\b401\b.{0,20}unauthori[sz]ed|unauthori[sz]ed.{0,20}\b401\b|ENEEDAUTH|authentication (is "
    rb")?required|User for \S+:"
)


def could_run_as_me(context: TaskContext, task: Task) -> bool:
    """Check that a task is a command of the owner in person; others must not learn from hints what exists here."""
    return is_persons_command(context, task) and not task.spec.access.as_me


def access_hint(context: TaskContext, task: Task, output: bytes, *, in_setup: bool) -> str:
    """Name the cause that the end of such a task's output points to, and the flag; empty without one. It blocks."""
    clues, access, machine = find_clues_untrusted(output), task.spec.access, context.directory.me.name
    is_sandboxed = context.sandbox != "none"
    has_proxy = is_sandboxed and task.caps.network_of(context.settings.network) == NETWORK_ON
    if clues.ports and has_proxy:
        given = () if in_setup else (*access.ports, *access.optional_ports)
        listening = reachable_ports(context).difference(given)
        for port in filter(listening.__contains__, clues.ports):
            flag = "--as-me" if in_setup else f"--reach {port}, or --as-me"
            return f"port {port} listens on {machine}, outside the sandbox; add {flag} "
    if is_sandboxed and not access.gpu and _NO_GPU.search(output) and has_gpu():
        return f"the sandbox hides the GPU of {machine}; add --gpu, or --as-me "
    if _NO_CONDA_ENVIRONMENT.search(output):
        return f"your conda environments on {machine} are hidden from the task; add --as-me "
    if path := _hidden_path(context, task, clues.paths):
        return f"{path} exists on {machine}, but is hidden from the task; add --as-me "
    given_names = {*_IN_EVERY_TASK, *task.spec.env, *load_environment(context.folder_of(task.key)).env}
    if names := [name for name in clues.variables if name not in given_names]:
        for name in filter(context.shell.variables().__contains__, names):
            return f"{name} is set in your shell on {machine}, but not for the task; add --as-me "
    named = _PROXY_VARIABLE.search(output)
    if named and has_proxy and not in_setup and named[0].decode() not in task.spec.env:
        # Only a mention, so it lacks the words "add --as-me", after which a clone is asked to use that for good.
        return f"the sandbox sets {named[0].decode()} and its like for its own proxy; --as-me runs without them "
    return ""


def _hidden_path(context: TaskContext, task: Task, paths: tuple[str, ...]) -> str:
    folder = context.folder_of(task.key)
    shown = ["/proc", "/dev/null", str(folder), *roots_of([*load_environment(folder).binds, *shown_binds(context)])]
    shown += roots_of(own_binds())
    # With --as-me, the project's own path would lead to another clone.
    own = home_paths(context, task)
    for path in map(os.path.normpath, paths):
        if home := next((one for one in ("~", INSIDE_HOME, f"{folder}/home") if path.startswith(f"{one}/")), ""):
            rest = path.removeprefix(home)
            if any(is_below(context.shell.home + rest, top) for top in own):
                continue
            if os.path.exists(context.shell.home + rest) and not os.path.lexists(f"{folder}/home{rest}"):
                return f"~{rest}"
        elif context.sandbox != "none" and os.path.isabs(path) and path not in ("/tmp", "/var/tmp", "/run"):
            is_shown = any(is_below(path, root) or is_below(root, path) for root in (*shown, *own))
            if not is_shown and os.path.exists(path):
                return path
    return ""


async def failure_hint(context: TaskContext, task: Task, exit_: ExitStatus) -> str:
    """Explain a failed setup or command by the sandbox; empty if nothing points to it."""
    if exit_.outcome == "timed_out":
        return _time_hint(context, task)
    if not exit_.code or exit_.outcome not in ("unstarted", "unprepared", "exited"):
        return ""
    if exit_.outcome == "unstarted":
        return (
            await hidden_note(context, task, [os.fsdecode(word) for word in program_words(task.spec.argv)[:1]])
            if exit_.code == MISSING_CODE
            else ""
        )
    with context.opened(task) as at:
        output = read_tail(at, exit_.output_bytes, SEARCHED_BYTES)
        tail = output[-TAIL_BYTES:]
        trouble = read_file(at, "trouble", TAIL_BYTES).decode("ascii", "replace")
    refused = re.findall(rf"(?m)^{REFUSED_MARK}(\S+)$", trouble)
    # A refusal is the cause only if the output speaks of one: many programs try a host and go on without.
    if host := next(
        (
            one
            for one in refused
            if is_place(one) and (one.rpartition(":")[0].encode() in tail or _REFUSED.search(tail))
        ),
        "",
    ):
        return (
            f"the sandbox's proxy refused {host}, which is not public; to allow it, there: "
            f"hivemesh config add tasks.network_allow {shlex.quote(host)} "
        )
    upstream = re.search(rf"(?m)^{UPSTREAM_MARK}([ -~]+)$", trouble)
    if upstream and (b"502" in tail or _REFUSED.search(tail)):
        return f"on that machine, {upstream[1]}. "
    if task.spec.agent is not None and exit_.outcome == "exited":
        return ""
    if hint := await hidden_note(context, task, map(os.fsdecode, _NOT_FOUND.findall(tail))):
        return hint
    if could_run_as_me(context, task):
        search = partial(access_hint, context, task, output, in_setup=exit_.outcome == "unprepared")
        if hint := await trio.to_thread.run_sync(search, abandon_on_cancel=True):
            return hint
    if task.spec.access.as_me and exit_.outcome == "unprepared":
        return "to use only what is installed there, add --no-setup "
    if b"error while loading shared libraries" in tail and context.sandbox != "none":
        return "if that library is in a home folder, show it there: hivemesh config add tasks.sandbox_read FOLDER "
    if _NO_MODULE.search(tail) and not has_setup(task.spec) and not _is_trial(task) and has_manifest(context, task):
        way = "`hivemesh job profile edit setup auto`" if task.spec.step else "--auto-setup"
        return f"the project's dependencies were not installed; {way} installs them first. "
    if (
        exit_.outcome == "unprepared"
        and context.sandbox != "none"
        and task.caps.network_of(context.settings.network) == NETWORK_OFF
    ):
        return (
            "the task has no network there, by "
            f"{'its line of the policy' if task.caps.network else 'the setting tasks.network'}. "
        )
    if exit_.outcome == "unprepared" and _NEEDS_LOGIN.search(tail):
        return (
            "a registry wants a login, and tasks never get that machine's own; "
            "tasks.carry there can put a file with one into the tree. "
        )
    return ""


def offline_note(context: TaskContext, task: Task) -> str:
    """Name the last host that a task was refused for lack of the internet, and the ways to allow it."""
    if has_internet_unasked(task.spec):
        return ""
    with context.opened(task) as at:
        trouble = read_file(at, "trouble", TAIL_BYTES).decode("ascii", "replace")
    # Libraries try the clouds' servers for credentials unasked, and nobody should be told to open those.
    places = re.findall(rf"(?m)^{OFFLINE_MARK}(?!169\.254\.|metadata\b)([\w.-]+:[0-9]+)$", trouble)
    if not places:
        return ""
    option = "" if task.agent_depth or not context.is_mine(task.key.requester) else "add --auto, or "
    return (
        f"the task has no internet, so {places[-1]} was refused; {option}there: "
        f"hivemesh config add tasks.network_allow {places[-1]} "
    )


def _time_hint(context: TaskContext, task: Task) -> str:
    """Name the limit that ended a task, and where it is set."""
    limit_s = context.limit_s(task)
    if limit_s < task.spec.wanted_s:
        source = "the policy" if limit_s == task.caps.timeout_s else "tasks.timeout_s"
        return f"{source} there sets it to {duration(limit_s)}. "
    if task.spec.step:
        return ""
    if task.agent_depth:
        return f"it was {duration(limit_s)}. "
    return f"it was {duration(limit_s)}; --timeout changes it. "


def _is_trial(task: Task) -> bool:
    """Check whether the detection of a profile runs a task; it leaves the automatic setup out only if that failed."""
    return task.spec.step is not None and task.spec.step.is_unproved


async def hidden_note(context: TaskContext, task: Task, programs: Iterable[str]) -> str:
    """Explain a "command not found" when this machine has the program but the task cannot see it.

    Args:
        context: Shared dependencies of the task code.
        task: A task whose command or setup failed. Other users learn nothing about this machine's files.
        programs: Names or paths of the programs that were not found.

    Returns:
        A sentence with the option or command that fixes it, or an empty string.
    """
    for program in programs if context.is_mine(task.key.requester) and not task.spec.access.as_me else ():
        if note := await trio.to_thread.run_sync(_hidden_program_note, context, task, program, abandon_on_cancel=True):
            return note
    return ""


def _hidden_program_note(context: TaskContext, task: Task, program: str) -> str:
    folder, name = os.path.split(program)
    if (folder and not os.path.isabs(folder)) or any(is_below(program, top) for top in home_paths(context, task)):
        return ""
    project = load_environment(context.folder_of(task.key))
    path = folder or project.path or context.environment.get("PATH", "")
    found = shutil.which(name, path=folder or context.shell.variables()["PATH"])
    if context.sandbox != "none":
        binds = [*project.binds, *shown_binds(context)]
        path = visible_path(context, path, binds, with_single_files=False)
        if found and any(bind.source == found for bind in binds):
            return ""
    if found is None or shutil.which(name, path=path):
        return ""
    has_option = task.spec.auto_setup is None and task.spec.tree is not None and not folder and not _is_trial(task)
    is_shown_by_it = name in KNOWN or os.fsencode(name) in program_words(task.spec.argv)[:1]
    option = ("run `hivemesh job profile edit setup auto`" if task.spec.step else "add --auto-setup") * (
        has_option and is_shown_by_it
    )
    if not option and could_run_as_me(context, task):
        option = "add --as-me"
    elif could_run_as_me(context, task):  # Its user may have left the setup out because an install fails.
        option += " (with --no-setup: --as-me)"
    if context.sandbox == "none":
        return (
            f"{found} is on the PATH of that machine's shell, but not of its node; "
            f"{option or 'start the node from that shell'}. "
        )
    setting = (
        f"there: hivemesh config add tasks.sandbox_read {shlex.quote(shown)}"
        if (shown := _folder_to_show(context, found))
        else ""
    )
    ways = ", or ".join(filter(None, (option, setting)))
    return f"{found} exists but is hidden by the sandbox{f'; to show it, {ways}' if ways else '.'} "


def _folder_to_show(context: TaskContext, program: str) -> str:
    """Return the smallest folder that makes a program work in a sandbox; empty if there is none, or if it holds
    credentials.
    """
    real, home = os.path.realpath(program), context.shell.home
    if is_shim(program) or os.path.basename(real) == "rustup":  # These need a second folder and a variable.
        return ""
    top = installation_of(real, home)
    folder = os.path.dirname(program) if top == real else top.removesuffix("/lib/node_modules")
    is_whole = real.startswith(f"{os.path.realpath(folder)}/")
    return (
        folder
        if is_whole
        and not refused_path(os.path.realpath(folder), hidden_folders(context))
        and not credentials_in(folder, home)
        else ""
    )


def isolation_note(context: TaskContext) -> str:
    """Say that tasks are not isolated although bubblewrap is installed; empty if that is not so, or is wanted."""
    found = context.probe.found
    return (
        f"the task was not isolated: {found.reason}; there: {found.mend} "
        if found.is_blocked and context.settings.sandbox == "auto"
        else ""
    )
