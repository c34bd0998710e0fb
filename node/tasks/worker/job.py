"""Builds the job of one task: its command with environment, limits and sandbox, and the steps before and after it."""

from __future__ import annotations

import dataclasses
import os
import re
import shlex
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from mesh.base.errors import Refused
from mesh.base.printable import escaped_exactly
from node.base.agents.catalog import GATE, QUESTIONS
from node.base.agents.prompt_text import Author, prompt_for
from node.base.agents.registry import get_agent
from node.base.config.run_settings import DISK_BYTES_MAX, RunSettings
from node.base.config.sandbox_paths import is_below
from node.base.config.task_environment import task_environment
from node.base.messages.auto_setup import NO_INSTALLER
from node.base.messages.tasks import KIND_INPUT, KIND_RUN, KIND_TTY, NO_LIMIT_S, has_result, has_setup, program_words
from node.base.system.files import inner_place, opened_folder
from node.tasks.agent.denied_hosts import denied_hosts, lines_of_task
from node.tasks.agent.given_login import LOGIN_FORMS, record_login
from node.tasks.agent.setup import AgentSetup, prepare_agent
from node.tasks.environment.toolchains import manager_variables
from node.tasks.executor.job import EGRESS_PORT, EgressRoute, JobSpec, JobStep, SandboxLaunch
from node.tasks.executor.limits import count_threads
from node.tasks.launcher.bwrap import (
    NETWORK_HOST,
    NETWORK_ON,
    SandboxSpec,
    build_launch,
    read_binds,
    roots_of,
    task_binds,
)
from node.tasks.launcher.mounts import Bind, repeat_below
from node.tasks.launcher.system_links import own_binds
from node.tasks.launcher.temporary import temporary_folder
from node.tasks.state.context import TaskContext
from node.tasks.state.env_values import ENV_LOST, ENV_LOST_THERE
from node.tasks.state.internet import PACKAGE_SOURCES, command_has_internet, setup_has_internet
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import agent_of
from node.tasks.worker.access import NOTHING_GRANTED, Granted
from node.tasks.worker.collect_script import AUTHOR, COLLECT_S_MAX, SETTINGS, collect_command
from node.tasks.worker.extra_files import placed_in_tree
from node.tasks.worker.git_state import submodule_binds
from node.tasks.worker.machine_proxy import upstream_variables, with_hidden_login, with_proxy_variables
from node.tasks.worker.place import guard_binds, home_paths, is_persons_command, named_in_command, path_binds, with_zone
from node.tasks.worker.project_environment import (
    ProjectEnvironment,
    add_to_home_file,
    has_own_setup,
    load_environment,
    project_folder,
    project_path,
    shown_binds,
    shown_paths,
    visible_path,
)
from node.tasks.worker.setup_cache.copies import SetupState
from node.tasks.worker.setup_script import FAILED_SETUP, INSIDE_HOME, INSIDE_TREE, OUTCOMES, RECORD, setup_command
from node.tasks.worker.siblings import has_siblings, sibling_binds

Prepare = Callable[[TaskContext, Task, Mapping[str, str], Path, Path, str], AgentSetup]
"""Returns a task's command, as :func:`prepare_agent` does."""
_READER_ENV = {"GIT_CONFIG_PARAMETERS": "'safe.bareRepository=explicit' 'core.fsmonitor='"}
"""Variables of an agent that only reads: a result can make a folder look like a repository, whose settings name
programs.
"""
_SETUP_MAY_HAVE_FAILED = (
    f"If a dependency is missing, read $TMPDIR/{FAILED_SETUP}: it exists only if installing this checkout's "
    "dependencies failed. The checks begin with the same setup, so mend the cause."
)


SHORT_DISK_BYTES = 1_000_000_000
"""Free space below which a person's own run is ended, if it is larger than other tasks may be."""
_ISOLATED = (
    "You work in a sandbox on another machine. It lacks your user's home folder, local services and git-ignored "
    "files such as .env, unless they gave them to this task. If something fails for that reason, ask for it or say "
    "so; do not change tests or code to get around it."
)


def build_job_spec(
    context: TaskContext,
    task: Task,
    setup: SetupState | None = None,
    lessons: str = "",
    prepare: Prepare = prepare_agent,
    granted: Granted = NOTHING_GRANTED,
) -> JobSpec:
    """Build everything that a task's executor needs.

    Args:
        context: Shared dependencies of the task code.
        task: A task whose folder exists and whose tree is checked out.
        setup: State of its setup script; None if it has none.
        lessons: Text that goes below an agent's prompt.
        prepare: Provides the command.
        granted: The variables, ports and devices of its access.

    Returns:
        The job.

    Raises:
        Refused: The task must run in a sandbox and this machine has none, its variables are lost, or an install
            that it needs lacks its tool.
    """
    folder, settings = context.folder_of(task.key), context.settings
    cwd = start_folder(folder / "tree", task.spec.folder)
    temporary = str(folder / "tmp") if task.spec.cluster else temporary_folder(folder)
    if context.has_mounts:
        temporary = "/tmp"  # The same folder. Programs make sockets in it, whose paths must be short.
    env = task_environment(
        context.environment, task=task.text_id, home=str(folder / "home"), temporary=temporary, user=context.user
    )
    project = load_environment(folder)
    if project.refusal:
        raise Refused(project.refusal, reason=NO_INSTALLER)
    after = build_collect_step(context, task, env) if has_result(task.spec) else None
    variables = {**_own_variables(context, task), **take_sent_variables(context, task)}
    tree, home = (Path(_stable_tree(task)), INSIDE_HOME) if context.has_mounts else (folder / "tree", env["HOME"])
    first = project_path(task, folder, str(tree), home, project)
    if task.spec.access.as_me:
        shared = {name: value for name, value in env.items() if name != "TMPDIR"}
        env = {**shared, "HOME": context.shell.home, **granted.login, "HIVEMESH_TASK": task.text_id}
    env = with_proxy_variables(context, task, env)
    tooled = _with_tools(context, task, project, env, home)
    agent_setup = prepare(context, task, tooled, cwd, tree, home)
    if agent_setup.secrets and not agent_setup.credentials:  # Behind the proxy it has only placeholders.
        with opened_folder(folder, task.inode) as at:
            record_login(at, agent_setup.secrets)
    # Sent variables and an agent's login are for the command alone, not for the setup script or the collect step.
    own = {
        **tooled,
        **granted.variables,
        **{name: os.fsdecode(value) for name, value in variables.items()},
        **agent_setup.env,
        **(_READER_ENV if _only_reads(task) else {}),
    }
    if tty := task.spec.tty if task.spec.kind == KIND_TTY else None:
        own["TERM"] = known_term(tty.term)
    elif task.spec.place.term and is_persons_command(context, task):
        own["TERM"] = known_term(task.spec.place.term)
    if is_persons_command(context, task):
        own.setdefault("PYTHONUNBUFFERED", "1")  # Python holds back what it prints into a pipe, and a kill loses that.
    binds, network = (
        (*task_binds(str(folder)), *sibling_binds(context, task), *project.binds, *granted.binds, *agent_setup.binds),
        task.caps.network_of(settings.network),
    )
    if agent_setup.credentials and network != NETWORK_ON:
        message = (
            "another user's agent can use this machine's login only through the sandbox's proxy; "
            "set network=on in the policy line that allows the task"
        )
        raise Refused(message, reason="network")
    has_proxy = context.sandbox != "none" and network != NETWORK_HOST and not task.spec.access.as_me
    sandbox_spec = SandboxSpec(
        binds,
        own,
        str(cwd),
        network,
        dataclasses.replace(
            _egress(context, task, project, granted.ports),
            credentials=agent_setup.credentials,
            domains=() if command_has_internet(task.spec) else (*PACKAGE_SOURCES, *agent_setup.domains),
            denied=denied_hosts(lines_of_task(context, task), has_proxy=has_proxy),
        ),
    )
    if context.has_mounts or has_setup(task.spec) or task.spec.terminal is not None:
        sandbox_spec = _with_stable_paths(task, folder, sandbox_spec)  # The sandbox of macOS refuses these.
    if _only_reads(task) and context.sandbox != "none":
        from node.tasks.step.read_only import restrict

        sandbox_spec = restrict(
            sandbox_spec,
            folder,
            [os.fsdecode(word) for word in agent_setup.argv[:2] if word.startswith(b"/")],
            shown_paths(context),
            context.shell.home,
        )
    sandbox = build_sandbox_launch(context, task, with_zone(context, task, sandbox_spec), first, is_command=True)
    own = {**own, "PATH": ":".join((*first, own["PATH"]))} if sandbox is None else dict(sandbox.env)
    # Agents and terminals start login shells, whose /etc/profile may reset or reorder PATH.
    for name in (".profile", ".zprofile") if first and (task.spec.agent or task.spec.terminal) else ():
        add_to_home_file(folder / "home", name, f"export PATH={shlex.quote(own['PATH'])}\n")
    for name, text in project.files.items():
        add_to_home_file(folder / "home", name, text, if_absent=True)
    before = None
    if setup is not None and setup.has_step:
        before = build_setup_step(context, task, setup, {**env, "TMPDIR": temporary})
    below = (
        _isolation_text(context, task),
        lessons,
        _SETUP_MAY_HAVE_FAILED * (before is not None and _setup_may_fail(task)),
    )
    appended = "".join(f"\n\n{text}" for text in below if text)
    if task.spec.agent is not None:
        appended = prompt_for(task.spec.agent.agent, appended, Author.OTHER)
    notes = [*granted.notes, *agent_setup.notes, *_place_notes(context, task, cwd, sandbox, sandbox_spec.cwd)]
    job = JobSpec(
        argv=_with_home(agent_setup.argv, context.shell.home) if task.spec.access.as_me else agent_setup.argv,
        env=own,
        cwd=cwd,
        timeout_s=context.limit_s(task),
        term_s=context.times.term_s,
        grace_s=context.times.grace_s,
        output_bytes_max=settings.output_bytes_max,
        caller_lease_s=context.times.caller_lease_s,
        sandbox=sandbox,
        masked=(*variables.values(), *agent_setup.secrets),
        stdin=agent_setup.stdin + appended.encode(),
        takes_input=task.spec.kind == KIND_INPUT,
        tty_size=(tty.cols, tty.rows) if tty else None,
        before=before,
        after=after,
        after_s=COLLECT_S_MAX,
        notice="".join(f"hivemesh: {note}\n" for note in notes).encode(),
    )
    job = with_hidden_login(context, task, job)
    return job if task.spec.access.as_me else _with_limits(context, task, job)


def _place_notes(
    context: TaskContext, task: Task, cwd: Path, sandbox: SandboxLaunch | None, start: str
) -> Iterator[str]:
    tree = context.folder_of(task.key) / "tree"
    if task.spec.folder and cwd == tree:
        missing = escaped_exactly(os.fsdecode(task.spec.folder))
        yield f"{missing}/ was not sent, so this starts in the project's top folder"
    for path in named_in_command(task, home_paths(context, task)):
        machine, shown = context.directory.me.name, escaped_exactly(path)
        if sandbox is None or (path, str(tree)) not in sandbox.moved:
            yield f"{shown} means {machine}'s own files, not those that you sent; use a relative path"
        elif not is_below(start, path):
            yield f"the working folder on {machine} is not in {shown}, so a program may skip that; use a relative path"


def _settings_binds(context: TaskContext, task: Task) -> list[Bind]:
    return own_binds() if context.has_mounts and is_persons_command(context, task) else []


def _with_home(argv: tuple[bytes, ...], home: str) -> tuple[bytes, ...]:
    """Expand ``~/`` in a command's program, as the shell behind ssh would."""
    at = len(argv) - len(program_words(argv))
    if not argv[at].startswith(b"~/"):
        return argv
    return (*argv[:at], os.fsencode(home) + argv[at][1:], *argv[at + 1 :])


def _with_limits(context: TaskContext, task: Task, job: JobSpec) -> JobSpec:
    settings = context.settings
    is_persons_run = context.is_persons(task) and task.spec.agent is None
    if is_persons_run:
        settings = dataclasses.replace(settings, cpu_s=settings.own_cpu_s)
    memory_bytes_max = settings.memory_bytes_max or os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") * 3 // 4
    limits = kernel_limits(settings, memory_bytes_max, count_threads())
    if context.is_mine(task.key.requester):
        # It counts reserved addresses, of which sanitizers take terabytes. The executor measures the real memory.
        del limits["data"]
    if limits["cpu"] == NO_LIMIT_S:
        del limits["cpu"]
    if is_persons_run and not settings.disk_bytes_max:
        del limits["fsize"]
        job = dataclasses.replace(job, short_disk_bytes=SHORT_DISK_BYTES)
    return dataclasses.replace(
        job,
        limits=limits,
        memory_bytes_max=memory_bytes_max,
        processes_max=settings.processes_max,
        disk_bytes_max=settings.disk_bytes_max or DISK_BYTES_MAX,
    )


def _isolation_text(context: TaskContext, task: Task) -> str:
    """Return the text that tells a delegated agent of its sandbox, at the start of its conversation."""
    spec = task.spec
    if spec.agent is None or spec.agent.continues or spec.step or not spec.tree or context.sandbox == "none":
        return ""
    return _ISOLATED


def _with_tools(
    context: TaskContext, task: Task, project: ProjectEnvironment, env: Mapping[str, str], home: str
) -> dict[str, str]:
    """Add the variables of a task's project, and for the owner those of the version managers that the task can see."""
    if task.spec.access.as_me:
        return project.variables(env, home)
    managers = (
        manager_variables(context.environment, context.settings.keep) if context.is_mine(task.key.requester) else {}
    )
    if context.sandbox != "none":
        managers = {
            name: path
            for name, path in managers.items()
            if any(is_below(path, shown) for shown in shown_paths(context))
        }
    return project.variables({**env, **managers}, home)


def _egress(context: TaskContext, task: Task, project: ProjectEnvironment, ports: Iterable[int] = ()) -> EgressRoute:
    """Return the exceptions of a task's proxy: those of the settings, this machine's package mirrors, and ``ports``."""
    settings, places = context.settings, (host.rpartition(":") for host in project.hosts)
    forwarded = {int(port) for host, _, port in places if host in ("localhost", "127.0.0.1") and not task.spec.cluster}
    return EgressRoute(
        (*settings.network_allow, *project.hosts),
        settings.closed_ports,
        forwarded=tuple(forwarded.union(ports) - {EGRESS_PORT}),
        upstream=upstream_variables(context, task),
    )


def _only_reads(task: Task) -> bool:
    return task.spec.step is not None and task.spec.step.read_only


def _setup_may_fail(task: Task) -> bool:
    return task.spec.agent is not None and task.spec.step is not None and task.spec.step.setup_may_fail


def known_term(term: str) -> str:
    """Return the type of the requester's terminal if this machine has its description, and else one that every machine
    has.
    """
    places = (
        f"{top}/terminfo/{first}/{term}"
        for top in ("/usr/share", "/lib")
        for first in (term[:1], term[:1].encode().hex())
    )
    return term if re.fullmatch(r"\w[\w.+-]*", term) and any(map(os.path.isfile, places)) else "xterm-256color"


def _own_variables(context: TaskContext, task: Task) -> dict[str, bytes]:
    """Return the node's own values of ``tasks.check_env`` for a check of its owner's job. A check has no result, and
    its output is masked, so they stay here.
    """
    step, requester = task.spec.step, context.directory.member(task.key.requester)
    is_check = step is not None and step.drops_changes and not step.is_unproved and task.spec.kind == KIND_RUN
    if not is_check or requester is None or not requester.mine:
        return {}
    return {
        name: os.fsencode(context.environment[name])
        for name in context.settings.check_env
        if name in context.environment
    }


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


def build_collect_step(context: TaskContext, task: Task, env: dict[str, str]) -> JobStep:
    """Build the step that collects a task's result, in the same sandbox as its command and without network.

    Args:
        context: Shared dependencies of the task code.
        task: The task.
        env: Environment of its command.

    Raises:
        Refused: The task must run in a sandbox and this machine has none.
    """
    folder = context.folder_of(task.key)
    env = {**context.isolated_git.environment(SETTINGS), **AUTHOR, **env}
    binds = (*task_binds(str(folder)), Bind(str(folder / LOGIN_FORMS), optional=True))
    sandbox = build_sandbox_launch(context, task, SandboxSpec(binds, env, str(folder / "tree")))
    words = collect_command(task.spec, str(folder))
    return JobStep(words, env if sandbox is None else sandbox.env, folder / "tree", sandbox)


def _stable_tree(task: Task) -> str:
    """Return the path that a tree has in the sandboxes of all tasks of its project."""
    return f"{INSIDE_TREE}/{project_folder(task)}"


def _with_stable_paths(task: Task, folder: Path, sandbox_spec: SandboxSpec, home: str = "home") -> SandboxSpec:
    """Show the tree and home at fixed paths too: cached files of a setup script and an agent's conversation contain
    absolute paths that later tasks use.

    Args:
        task: The task.
        folder: The task's folder.
        sandbox_spec: The sandbox to extend.
        home: Name of the home folder below the task's folder.
    """
    if not (has_setup(task.spec) or has_siblings(task)) and task.spec.agent is None and task.spec.terminal is None:
        return sandbox_spec
    tree, place = str(folder / "tree"), _stable_tree(task)
    binds = (
        *sandbox_spec.binds,
        Bind(tree, place, writable=True),
        Bind(str(folder / home), INSIDE_HOME, writable=True),
    )
    cwd = place + sandbox_spec.cwd.removeprefix(tree)
    return dataclasses.replace(sandbox_spec, binds=binds, cwd=cwd, env={**sandbox_spec.env, "HOME": INSIDE_HOME})


def _agent_setup_binds(folder: Path, task: Task, keep: Iterable[str]) -> Iterator[Bind]:
    """Mount an agent task's home for its setup script: only the cached folders of it, since it also holds the agent's
    login, rules and questions.

    The script gets its own copy of the repository. Agents run git unasked, and git runs programs that a repository's
    settings and hooks name.
    """
    if not (agent := agent_of(task.spec)):
        return
    shutil.copytree(folder / "repo", folder / "double", dirs_exist_ok=True)
    yield Bind(f"{folder}/double", f"{folder}/repo", writable=True)
    for tree in (f"{folder}/tree", _stable_tree(task)):
        yield Bind(f"{folder}/tree/.git", f"{tree}/.git")
        yield from submodule_binds(folder, task.spec, tree)
    names = [
        name[2:]
        for name in keep
        if name.startswith("~/") and name[2:].split("/")[0] not in (get_agent(agent).folder, GATE, QUESTIONS)
    ]
    with opened_folder(folder / "home") as at:
        for name in names:
            with inner_place(at, f"{name}/any".encode(), make=True):
                yield Bind(f"{folder}/home/{name}", f"{INSIDE_HOME}/{name}", writable=True)


def build_setup_step(context: TaskContext, task: Task, setup: SetupState, env: Mapping[str, str]) -> JobStep:
    """Build the step that runs a tree's setup script or installs, in the same sandbox and with the same network as the
    command.

    Raises:
        Refused: The task must run in a sandbox and this machine has none.
    """
    folder, settings = context.folder_of(task.key), context.settings
    kept, project = str(folder / "kept"), load_environment(folder)
    home, *others = ("guest",) if agent_of(task.spec) else ("home", "repo")
    own = (
        *task_binds(str(folder), names=("tree", "tmp", home, *others)),
        *_agent_setup_binds(folder, task, project.keep),
        *sibling_binds(context, task),
        Bind(kept, writable=True),
        *guard_binds(context, task),
        *_settings_binds(context, task),
    )
    env = _with_tools(context, task, project, env, INSIDE_HOME if context.has_mounts else str(folder / "home"))
    for name, text in project.files.items():
        add_to_home_file(folder / (home if context.has_mounts else "home"), name, text, if_absent=True)
    sandbox_spec = SandboxSpec(
        (*own, *project.binds),
        env,
        str(folder / "tree"),
        task.caps.network_of(settings.network),
        dataclasses.replace(
            _egress(context, task, project), domains=() if setup_has_internet(task) else tuple(PACKAGE_SOURCES)
        ),
    )
    sandbox = build_sandbox_launch(context, task, _with_stable_paths(task, folder, sandbox_spec, home))
    placed = {path: entry for path, entry in placed_in_tree(folder).items() if path.isprintable()}
    if placed:
        lines = "".join(f"{entry.split()[1]} ./{path}\n" for path, entry in placed.items())
        # An earlier setup may have left a link there, which must not be followed.
        with suppress(OSError):
            (folder / "kept" / "sent").unlink(missing_ok=True)
            with (folder / "kept" / "sent").open("xb") as file:
                file.write(os.fsencode(lines))
    words = setup_command(
        project.keep if setup.entry else (),
        "" if setup.ready else kept,
        (settings.disk_bytes_max or DISK_BYTES_MAX) // 4,
        setup.again or project.needed,
        may_fail=_setup_may_fail(task),
        # A check shares its home with its setup, so it may pass where a step's agent cannot work.
        watches_home=task.spec.step is not None and bool(setup.entry) and has_own_setup(task),
        outcomes=f"{kept}/{RECORD}/{OUTCOMES}",
        sent=f"{kept}/sent",
    )
    return JobStep(words, env if sandbox is None else sandbox.env, folder / "tree", sandbox)


def kernel_limits(settings: RunSettings, memory_bytes_max: int, threads: int) -> dict[str, int]:
    """List the kernel limits for each process of a task.

    Args:
        settings: Settings of delegated runs.
        memory_bytes_max: Memory limit of the task.
        threads: Threads on this machine now. The kernel's limit counts all threads of a user, so they are added to the
            task's own.

    Returns:
        Limits by the kernel's names.
    """
    return {
        "core": 0,
        "cpu": settings.cpu_s,
        "data": memory_bytes_max,
        "fsize": settings.disk_bytes_max or DISK_BYTES_MAX,
        "nofile": settings.files_max,
        "nproc": threads + settings.processes_max,
    }


def build_sandbox_launch(
    context: TaskContext, task: Task, sandbox_spec: SandboxSpec, first: Iterable[str] = (), *, is_command: bool = False
) -> SandboxLaunch | None:
    """Build the sandbox for a command of a task.

    Args:
        context: Shared dependencies of the task code.
        task: The task.
        sandbox_spec: What the command can reach; the files that the settings show to every task are added.
        first: Folders that lead its PATH, and may not exist yet.
        is_command: It is the task's own command, and no step before or after it.

    Returns:
        The sandbox; None if this machine has none and the command may run without.

    Raises:
        Refused: The command must run in a sandbox and this machine has none.
    """
    settings, found = context.settings, context.probe.found
    if not found.is_used(settings.sandbox):
        # Only the owner opens terminals, and their changes are also collected after this machine has left that fleet.
        is_owners = context.is_mine(task.key.requester) or (task.terminal is not None and not is_command)
        if settings.sandbox == "require" or task.caps.sandbox or not is_owners:
            detail = found.reason if settings.sandbox != "off" else "the setting tasks.sandbox is off"
            raise Refused(f"the task may run only in a sandbox, and this machine has none: {detail}", reason="sandbox")
        return None
    mirror, build = context.mirror_of(task), build_launch
    packages: tuple[str, ...] = ()
    if found.is_seatbelt:
        from node.tasks.launcher import seatbelt

        build, packages = seatbelt.build_launch, seatbelt.PACKAGES
    shown = () if _only_reads(task) else shown_binds(context)
    # A task's repository reads earlier objects from the mirror.
    binds = (*shown, *read_binds([str(mirror.objects)] if mirror else []), *sandbox_spec.binds)
    # A repository from 0.2.0, or from before the data folder was moved, names its paths through the link.
    link = context.data_link
    if link and context.has_mounts and not any(is_below(link, root) for root in roots_of(binds)):
        binds += repeat_below(binds, str(context.folder.parent), link)
    if _only_reads(task):
        return build(found, dataclasses.replace(sandbox_spec, binds=binds))
    if is_command:
        binds += tuple(_settings_binds(context, task))
        binds += tuple(path_binds(context, task, binds))
    path = ":".join((*first, visible_path(context, sandbox_spec.env["PATH"], binds, packages)))
    return build(found, dataclasses.replace(sandbox_spec, binds=binds, env={**sandbox_spec.env, "PATH": path}))


def start_folder(tree: Path, folder: bytes) -> Path:
    """Return the folder in which a command starts: the requester's folder within the tree, or the tree's top if a link
    or file is in the way.
    """
    here = tree
    for part in filter(None, folder.split(b"/")):
        here /= os.fsdecode(part)
        if here.is_symlink() or not here.is_dir():
            return tree
    return here
