"""Builds the job of one task: its command with environment, limits and sandbox, and the steps before and after it."""

from __future__ import annotations

import dataclasses
import os
import re
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path

from mesh.base.errors import Refused
from node.agents.catalog import GATE, KNOWN, QUESTIONS
from node.messages.tasks import KIND_INPUT, KIND_RUN, KIND_TTY, has_result
from node.system.files import inner_place, opened_folder
from node.tasks.agent.setup import AgentSetup, prepare_agent
from node.tasks.executor.job import EgressRoute, JobSpec, JobStep, SandboxLaunch
from node.tasks.executor.limits import count_threads
from node.tasks.launcher.bwrap import (
    NETWORK_ON,
    SYSTEM_FOLDERS,
    Bind,
    SandboxSpec,
    build_launch,
    inside_path,
    is_below,
    read_binds,
    refused_path,
    roots_of,
    task_binds,
)
from node.tasks.launcher.temporary import temporary_folder
from node.tasks.policy.environment import PATH_FALLBACK, task_environment
from node.tasks.policy.settings import RunSettings
from node.tasks.state.context import TaskContext
from node.tasks.state.env_values import ENV_LOST, ENV_LOST_THERE
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import agent_of
from node.tasks.worker.collect_script import AUTHOR, COLLECT_S_MAX, SETTINGS, collect_command
from node.tasks.worker.setup_cache import SetupState, project_folder
from node.tasks.worker.setup_script import INSIDE_HOME, INSIDE_TREE, setup_command

Prepare = Callable[[TaskContext, Task, Mapping[str, str], Path, Path, str], AgentSetup]
"""Returns a task's command, as :func:`prepare_agent` does."""
_READER_ENV = {"GIT_CONFIG_PARAMETERS": "'safe.bareRepository=explicit' 'core.fsmonitor='"}
"""Variables of an agent that only reads: a result can make a folder look like a repository, whose settings name programs."""


def build_job_spec(context: TaskContext, task: Task, setup: SetupState | None = None, lessons: str = "", prepare: Prepare = prepare_agent) -> JobSpec:
    """Build everything that a task's executor needs.

    Args:
        context: Shared dependencies of the task code.
        task: A task whose folder exists and whose tree is checked out.
        setup: State of its setup script; None if it has none.
        lessons: Text that goes below an agent's prompt.
        prepare: Provides the command.

    Returns:
        The job.

    Raises:
        Refused: The task must run in a sandbox and this machine has none, or its variables are lost.
    """
    folder, settings = context.folder_of(task.key), context.settings
    cwd = start_folder(folder / "tree", task.spec.folder)
    temporary = str(folder / "tmp") if task.spec.cluster else temporary_folder(folder)
    env = task_environment(context.environment, task=task.text_id, home=str(folder / "home"), temporary=temporary, user=context.user)
    memory_bytes_max = settings.memory_bytes_max or os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") * 3 // 4
    egress = EgressRoute(settings.network_allow, settings.closed_ports)
    after = build_collect_step(context, task, env, str(cwd)) if has_result(task.spec) else None
    variables = {**_own_variables(context, task), **take_sent_variables(context, task)}
    tree, home = (Path(_stable_tree(task)), INSIDE_HOME) if context.has_mounts else (folder / "tree", env["HOME"])
    agent_setup = prepare(context, task, env, cwd, tree, home)
    # Sent variables and an agent's login are for the command alone, not for the setup script or the collect step.
    own = {**env, **{name: os.fsdecode(value) for name, value in variables.items()}, **agent_setup.env, **(_READER_ENV if _only_reads(task) else {})}
    if tty := task.spec.tty if task.spec.kind == KIND_TTY else None:
        own["TERM"] = known_term(tty.term)
    binds, network = (*task_binds(str(folder)), *agent_setup.binds), task.caps.network_of(settings.network)
    if agent_setup.credentials and network != NETWORK_ON:
        message = "another user's agent can use this machine's login only through the sandbox's proxy; set network=on in the policy line that allows the task"
        raise Refused(message, reason="network")
    sandbox_spec = SandboxSpec(binds, own, str(cwd), network, dataclasses.replace(egress, credentials=agent_setup.credentials))
    if context.has_mounts or task.spec.setup or task.spec.terminal is not None:
        sandbox_spec = _with_stable_paths(task, folder, sandbox_spec)  # The sandbox of macOS refuses these.
    if _only_reads(task) and context.sandbox != "none":
        from node.tasks.step.read_only import restrict

        sandbox_spec = restrict(sandbox_spec, folder, [os.fsdecode(word) for word in agent_setup.argv[:2] if word.startswith(b"/")], _shown(context))
    sandbox = build_sandbox_launch(context, task, sandbox_spec)
    return JobSpec(
        argv=agent_setup.argv,
        env=own if sandbox is None else dict(sandbox.env),
        cwd=cwd,
        timeout_s=task.caps.limit_s(task.spec.timeout_s, settings.timeout_s),
        term_s=context.times.term_s,
        grace_s=context.times.grace_s,
        output_bytes_max=settings.output_bytes_max,
        sandbox=sandbox,
        limits=kernel_limits(settings, memory_bytes_max, count_threads()),
        memory_bytes_max=memory_bytes_max,
        processes_max=settings.processes_max,
        disk_bytes_max=settings.disk_bytes_max,
        masked=(*variables.values(), *agent_setup.secrets),
        stdin=agent_setup.stdin + (f"\n\n{lessons}".encode() if lessons else b""),
        takes_input=task.spec.kind == KIND_INPUT,
        tty_size=(tty.cols, tty.rows) if tty else None,
        before=None if setup is None or setup.ready else build_setup_step(context, task, setup, env),
        after=after,
        after_s=COLLECT_S_MAX,
    )


def _only_reads(task: Task) -> bool:
    return task.spec.step is not None and task.spec.step.read_only


def known_term(term: str) -> str:
    """Return the type of the requester's terminal if this machine has its description, and else one that every machine has."""
    places = (f"{top}/terminfo/{first}/{term}" for top in ("/usr/share", "/lib") for first in (term[:1], term[:1].encode().hex()))
    return term if re.fullmatch(r"\w[\w.+-]*", term) and any(map(os.path.isfile, places)) else "xterm-256color"


def _own_variables(context: TaskContext, task: Task) -> dict[str, bytes]:
    """Return the node's own values of ``tasks.check_env`` for a check of its owner's job. A check has no result, and its output is masked, so they stay here."""
    step, requester = task.spec.step, context.directory.member(task.key.requester)
    is_check = step is not None and step.drops_changes and not step.is_unproved and task.spec.kind == KIND_RUN
    if not is_check or requester is None or not requester.mine:
        return {}
    return {name: os.fsencode(context.environment[name]) for name in context.settings.check_env if name in context.environment}


def take_sent_variables(context: TaskContext, task: Task) -> Mapping[str, bytes]:
    """Return the variables that the requester sent for a task, and forget them here.

    Raises:
        Refused: The values are lost, so the task must not run.
    """
    values = context.env_values.get(task.key, task.spec.env)
    context.env_values.forget(task.key)
    if values is None:
        raise Refused(ENV_LOST_THERE, reason=ENV_LOST)
    return values


def build_collect_step(context: TaskContext, task: Task, env: dict[str, str], start: str) -> JobStep:
    """Build the step that collects a task's result, in the same sandbox as its command and without network.

    Args:
        context: Shared dependencies of the task code.
        task: The task.
        env: Environment of its command.
        start: Folder in which the command starts.

    Raises:
        Refused: The task must run in a sandbox and this machine has none.
    """
    folder = context.folder_of(task.key)
    env = {**context.isolated_git.environment(SETTINGS), **AUTHOR, **env}
    sandbox = build_sandbox_launch(context, task, SandboxSpec(task_binds(str(folder)), env, str(folder / "tree")))
    words = collect_command(task.spec, str(folder), start)
    return JobStep(words, env if sandbox is None else sandbox.env, folder / "tree", sandbox)


def _stable_tree(task: Task) -> str:
    """Return the path that a tree has in the sandboxes of all tasks of its project."""
    return f"{INSIDE_TREE}/{project_folder(task)}"


def _with_stable_paths(task: Task, folder: Path, sandbox_spec: SandboxSpec, home: str = "home") -> SandboxSpec:
    """Show the tree and home at fixed paths too: cached files of a setup script and an agent's conversation contain absolute paths that later tasks use.

    Args:
        task: The task.
        folder: The task's folder.
        sandbox_spec: The sandbox to extend.
        home: Name of the home folder below the task's folder.
    """
    if not task.spec.setup and task.spec.agent is None and task.spec.terminal is None:
        return sandbox_spec
    tree, place = str(folder / "tree"), _stable_tree(task)
    binds = (*sandbox_spec.binds, Bind(tree, place, writable=True), Bind(str(folder / home), INSIDE_HOME, writable=True))
    cwd = place + sandbox_spec.cwd.removeprefix(tree)
    return dataclasses.replace(sandbox_spec, binds=binds, cwd=cwd, env={**sandbox_spec.env, "HOME": INSIDE_HOME})


def _agent_setup_binds(folder: Path, task: Task, keep: Iterable[str]) -> Iterator[Bind]:
    """Mount an agent task's home for its setup script: only the cached folders of it, since it also holds the agent's login, rules and questions.

    The script gets its own copy of the repository. Agents run git unasked, and git runs programs that a repository's settings and hooks name.
    """
    if not (agent := agent_of(task.spec)):
        return
    shutil.copytree(folder / "repo", folder / "double", dirs_exist_ok=True)
    yield Bind(f"{folder}/double", f"{folder}/repo", writable=True)
    for tree in (f"{folder}/tree", _stable_tree(task)):
        yield Bind(f"{folder}/tree/.git", f"{tree}/.git")
    names = [name[2:] for name in keep if name.startswith("~/") and name[2:].split("/")[0] not in (KNOWN[agent].folder, GATE, QUESTIONS)]
    with opened_folder(folder / "home") as at:
        for name in names:
            with inner_place(at, f"{name}/any".encode(), make=True):
                yield Bind(f"{folder}/home/{name}", f"{INSIDE_HOME}/{name}", writable=True)


def build_setup_step(context: TaskContext, task: Task, setup: SetupState, env: Mapping[str, str]) -> JobStep:
    """Build the step that runs a tree's setup script, in the same sandbox and with the same network as the command.

    Raises:
        Refused: The task must run in a sandbox and this machine has none.
    """
    folder, settings = context.folder_of(task.key), context.settings
    kept, egress = str(folder / "kept"), EgressRoute(settings.network_allow, settings.closed_ports)
    home, *others = ("guest",) if agent_of(task.spec) else ("home", "repo")
    binds = (*task_binds(str(folder), names=("tree", "tmp", home, *others)), *_agent_setup_binds(folder, task, settings.keep), Bind(kept, writable=True))
    sandbox_spec = SandboxSpec(binds, env, str(folder / "tree"), task.caps.network_of(settings.network), egress)
    sandbox = build_sandbox_launch(context, task, _with_stable_paths(task, folder, sandbox_spec, home))
    words = setup_command(settings.keep, kept if setup.entry else "", settings.disk_bytes_max // 4)
    return JobStep(words, env if sandbox is None else sandbox.env, folder / "tree", sandbox)


def kernel_limits(settings: RunSettings, memory_bytes_max: int, threads: int) -> dict[str, int]:
    """List the kernel limits for each process of a task.

    Args:
        settings: Settings of delegated runs.
        memory_bytes_max: Memory limit of the task.
        threads: Threads on this machine now. The kernel's limit counts all threads of a user, so they are added to the task's own.

    Returns:
        Limits by the kernel's names.
    """
    return {
        "core": 0,
        "cpu": settings.cpu_s,
        "data": memory_bytes_max,
        "fsize": settings.disk_bytes_max,
        "nofile": settings.files_max,
        "nproc": threads + settings.processes_max,
    }


def build_sandbox_launch(context: TaskContext, task: Task, sandbox_spec: SandboxSpec) -> SandboxLaunch | None:
    """Build the sandbox for a command of a task.

    Args:
        context: Shared dependencies of the task code.
        task: The task.
        sandbox_spec: What the command can reach; the files that the settings show to every task are added.

    Returns:
        The sandbox; None if this machine has none and the command may run without.

    Raises:
        Refused: The command must run in a sandbox and this machine has none.
    """
    settings, found = context.settings, context.probe.found
    if not found.is_used(settings.sandbox):
        requester = context.directory.member(task.key.requester)
        if settings.sandbox == "require" or task.caps.sandbox or requester is None or not requester.mine:
            detail = found.reason or "the setting tasks.sandbox is off"
            raise Refused(f"the task may run only in a sandbox, and this machine has none: {detail}", reason="sandbox")
        return None
    shown, mirror, build = _shown(context), context.mirror_of(task), build_launch
    packages: tuple[str, ...] = ()
    if found.is_seatbelt:
        from node.tasks.launcher import seatbelt

        build, packages = seatbelt.build_launch, seatbelt.PACKAGES
    if _only_reads(task):
        return build(found, dataclasses.replace(sandbox_spec, binds=(*read_binds([str(mirror.objects)] if mirror else []), *sandbox_spec.binds)))
    # A task's repository reads earlier objects from the mirror.
    binds = (*read_binds([*shown, *([str(mirror.objects)] if mirror else [])]), *sandbox_spec.binds)
    path = inside_path(sandbox_spec.env["PATH"], (*roots_of(binds), *packages), os.path.isdir) or PATH_FALLBACK
    # A node that a service starts may lack the folders that a shell's startup files add to PATH.
    tools = inside_path(":".join(f"{folder}:{folder}/bin" for folder in shown), shown, os.path.isdir)
    path = ":".join(dict.fromkeys([*path.split(":"), *filter(None, tools.split(":"))]))
    return build(found, dataclasses.replace(sandbox_spec, binds=binds, env={**sandbox_spec.env, "PATH": path}))


def _shown(context: TaskContext) -> list[str]:
    """List the paths of ``tasks.sandbox_read`` that a task may see."""
    kept = (*context.settings.kept, os.path.realpath(context.folder.parent))
    return [path for path in context.settings.sandbox_read if not refused_path(os.path.realpath(path), kept)]


def hidden_note(context: TaskContext, task: Task, programs: Iterable[str]) -> str:
    """Explain a "command not found" when this machine has the program but the sandbox hides it.

    Args:
        context: Shared dependencies of the task code.
        task: A task whose command or setup script failed. Other users learn nothing about this machine's files.
        programs: Names or paths of the programs that it starts.

    Returns:
        A sentence with the command that fixes it, or an empty string.
    """
    requester = context.directory.member(task.key.requester)
    if context.sandbox == "none" or requester is None or not requester.mine:
        return ""
    return next(filter(None, (_hidden_program_note(context, program) for program in programs)), "")


def _hidden_program_note(context: TaskContext, program: str) -> str:
    folders = context.environment.get("PATH", "").split(":") if "/" not in program else [os.path.dirname(program)]
    kept = (*context.settings.kept, os.path.realpath(context.folder.parent))
    system = [os.path.normpath(one) for one in folders if any(is_below(os.path.normpath(one), root) for root in SYSTEM_FOLDERS)]
    if any(os.access(os.path.join(folder, os.path.basename(program)), os.X_OK) for folder in system):
        return ""
    for folder in (os.path.normpath(one) for one in folders if one.startswith("/")):
        path = os.path.join(folder, os.path.basename(program))
        if any(is_below(folder, root) for root in SYSTEM_FOLDERS) or not (os.path.isfile(path) and os.access(path, os.X_OK)):
            continue
        whole = os.path.dirname(folder)
        shown = folder if refused_path(whole, kept) else whole
        listed = ",".join((*context.settings.sandbox_read, shown))
        return f"{path} exists but is hidden by the sandbox; to show it, there: hivemesh config set tasks.sandbox_read {listed} "
    return ""


def start_folder(tree: Path, folder: bytes) -> Path:
    """Return the folder in which a command starts: the requester's folder within the tree, or the tree's top if a link or file is in the way."""
    here = tree
    for part in filter(None, folder.split(b"/")):
        here /= os.fsdecode(part)
        if here.is_symlink() or not here.is_dir():
            return tree
    return here
