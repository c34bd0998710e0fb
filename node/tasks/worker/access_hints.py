"""Hints for a command that failed on a port, path, variable or GPU that this machine has and the task lacked."""

from __future__ import annotations

import os
import re

from node.base.config.sandbox_paths import is_below
from node.tasks.launcher.bwrap import NETWORK_ON, proxy_variables, roots_of
from node.tasks.launcher.gpu import has_gpu
from node.tasks.launcher.system_links import own_binds
from node.tasks.state.context import TaskContext
from node.tasks.state.failure_clues import find_clues_untrusted
from node.tasks.state.task import Task
from node.tasks.worker.access import reachable_ports
from node.tasks.worker.place import home_paths, is_persons_command
from node.tasks.worker.project_environment import load_environment, shown_binds
from node.tasks.worker.setup_script import INSIDE_HOME

_NO_GPU = re.compile(rb"(?i)no (cuda|gpu|nvidia|hip)|(cuda|gpu)s? (is |are )?(not |un)available|nvidia-smi has failed")
_NO_CONDA_ENVIRONMENT = re.compile(rb"Environment(Location|Name)NotFound|libmamba The given prefix does not exist")
_PROXY_VARIABLE = re.compile(rf"\b({'|'.join(proxy_variables(0))})\b".encode())
_IN_EVERY_TASK = ("PATH", "HOME", "USER", "LOGNAME", "LANG", "TERM", "TMPDIR", "PWD")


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
