"""The environment of a task's project: toolchains, package settings and installs, and what its user must be told about
them.

It is worked out once before the task starts, and stored in the task's folder, since a terminal may be started again
much later.
"""

from __future__ import annotations

import json
import os
import posixpath
import re
import shlex
import shutil
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import Usage
from mesh.base.names import project_name
from node.base.config.sandbox_paths import refused_path
from node.base.config.task_environment import PATH_FALLBACK
from node.base.messages.auto_setup import Install
from node.base.messages.tasks import SETUP_PATH, TaskSpec, has_setup, program_words
from node.base.system.files import inner_place, opened_folder, read_plain
from node.base.system.open_at import open_file
from node.hooks.gate.read_only import PROGRAMS as READING_PROGRAMS
from node.tasks.environment.detect import upwards
from node.tasks.environment.installers import INSTALLERS, NODE, PNPM_STORE, PROJECT_PROGRAMS, PYTHON, Installer
from node.tasks.environment.languages import LANGUAGES, only_reads
from node.tasks.environment.left_out import is_needless, left_out_notes
from node.tasks.environment.needs import is_required
from node.tasks.environment.pins import PIN_FILES, UNREADABLE, Pin, find_pin_untrusted
from node.tasks.environment.registries import java_settings, read_registries
from node.tasks.environment.toolchains import PROGRAMS_OF, TITLES, find_toolchains, pin_note
from node.tasks.environment.tree_files import read_link, read_linked
from node.tasks.environment.user_shell import PROGRAMS, UserShell
from node.tasks.executor.job import EGRESS_PORT
from node.tasks.launcher.bwrap import NETWORK_ON, inside_path, roots_of
from node.tasks.launcher.mounts import Bind, links_to, show
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.tasks.state.terminal_spec import agent_of
from node.tasks.worker.setup_script import INSIDE_HOME, SETUP_BYTES_MAX, programs_in

STORED, WRAPPERS, GUARDED = "environment", "tools", "tools/guarded"
"""In a task's folder: the stored environment, scripts that start the chosen Python and Node, and links to the programs
that agents start unasked.
"""
READ_BYTES_MAX = 1 << 20
"""Bytes read of a file that pins a version, of the start of `uv.lock`, and of a stored environment."""
_AGENTS_START = (
    *READING_PROGRAMS,
    "sh",
    "bash",
    "zsh",
    "env",
    "mkdir",
    "mv",
    "rm",
    "sleep",
    "date",
    "uname",
    "xargs",
    "timeout",
    "node",
    "ps",
    "which",
)
_USED_IN_COMMAND = {
    PYTHON: re.compile(rb"(?<![\w/.-])(python3?|pip3?|pytest|tox|nox)(?![\w/.-])|\.py\b"),
    NODE: re.compile(rb"(?<![\w/.-])(node|npm|npx|pnpm|yarn)(?![\w/.-])|\.[cm]?js\b"),
}
_JAVA_BUILD = re.compile(rb"(?<![\w.-])(mvnw?|gradlew?)(?![\w/.-])")
_UV_BY_MIRROR = (
    'uv export --quiet --frozen{} >"$TMPDIR/uv.txt" && uv venv --quiet --allow-existing && uv pip sync '
    '--allow-empty-requirements "$TMPDIR/uv.txt"'
)
"""In place of ``uv sync``, which takes the addresses in ``uv.lock`` whatever the mirror is."""

Read = Callable[[str], bytes]


@dataclass(slots=True)
class ProjectEnvironment:
    """Additions to the environment and sandbox of a task's setup and command.

    Attributes:
        path: PATH in place of the node's; empty keeps that.
        env: Variables; a value that begins with ``~/`` is a path in the task's home.
        files: Contents by path in the task's home.
        binds: Read-only mounts.
        hosts: ``HOST:PORT`` of the mirrors to which the proxy is open.
        installs: Those of the task for which this machine has the tools.
        keep: Folders that are cached after the setup.
        key: Everything of this machine that decides what the setup installs.
        stamps: The parts of that key, by the names of programs and variables.
        skipped: Sentences for the task's user about the other installs, and about mirrors that were left out.
        versions: Sentences about a Python or Node that is not the pinned or usual one.
        missing: The languages for which these name a missing version.
        wrapped: The programs that the scripts in WRAPPERS start, by name.
        refusal: The reason for which the command must not start: an install that it needs lacks its tool.
    """

    path: str = ""
    env: dict[str, str] = field(default_factory=dict)
    files: dict[str, str] = field(default_factory=dict)
    binds: list[Bind] = field(default_factory=list)
    hosts: list[str] = field(default_factory=list)
    installs: list[Install] = field(default_factory=list)
    keep: list[str] = field(default_factory=list)
    key: str = ""
    stamps: dict[str, str] = field(default_factory=dict)
    skipped: list[str] = field(default_factory=list)
    versions: list[str] = field(default_factory=list)
    missing: list[str] = field(default_factory=list)
    wrapped: dict[str, str] = field(default_factory=dict)
    refusal: str = ""

    @property
    def needed(self) -> list[Install]:
        """The installs that a new setup runs."""
        return [install for install in self.installs if not install.is_deferred]

    def variables(self, env: Mapping[str, str], home: str) -> dict[str, str]:
        """Add this to a task's variables; ``home`` is its home as it sees it."""
        own = {name: home + value[1:] if value.startswith("~/") else value for name, value in self.env.items()}
        return {**env, **own, "PATH": self.path or env.get("PATH", "")}


def project_folder(task: Task) -> str:
    """Return the name of the folder that holds the tree inside a sandbox: the project's name if it is a valid one."""
    try:
        return project_name(task.spec.project)
    except Usage:
        return "project"


def hidden_folders(context: TaskContext) -> tuple[str, ...]:
    """List the folders that no task may see."""
    return (*context.settings.hidden_folders(), os.path.realpath(context.folder.parent))


def shown_paths(context: TaskContext) -> list[str]:
    """List the paths of ``tasks.sandbox_read`` that a task may see."""
    return [
        path
        for path in context.settings.sandbox_read
        if not refused_path(os.path.realpath(path), hidden_folders(context))
    ]


def shown_binds(context: TaskContext) -> list[Bind]:
    """List the mounts for ``tasks.sandbox_read``, without the credentials in it."""
    return [bind for path in shown_paths(context) for bind in show(os.path.normpath(path), context.shell.home)]


def visible_path(
    context: TaskContext,
    path: str,
    binds: Iterable[Bind],
    more_roots: Iterable[str] = (),
    *,
    with_single_files: bool = True,
) -> str:
    """Return the PATH of a sandbox: the folders of a PATH that it shows, then those of ``tasks.sandbox_read``."""
    shown, listed = shown_paths(context), list(binds)
    # A folder of which single programs are shown exists inside with just these.
    parents = (
        os.path.dirname(bind.source) for bind in listed if bind.target == bind.source and not os.path.isdir(bind.source)
    )
    inside = (
        inside_path(
            path,
            (*roots_of(listed), *shown, *more_roots),
            os.path.isdir,
            frozenset(parents if with_single_files else ()),
        )
        or PATH_FALLBACK
    )
    # A node that a service starts may lack the folders that a shell's startup files add to PATH.
    tools = inside_path(":".join(f"{folder}:{folder}/bin" for folder in shown), shown, os.path.isdir)
    return ":".join(dict.fromkeys(filter(None, f"{inside}:{tools}".split(":"))))


def project_path(task: Task, folder: Path, tree: str, home: str, project: ProjectEnvironment) -> list[str]:
    """List the folders with the programs that a setup installs, nearest first; they may not exist.

    Args:
        task: The task.
        folder: Its folder.
        tree: Its tree, as it sees it.
        home: Its home, as it sees it.
        project: Its environment.
    """
    if not has_setup(task.spec):
        return []
    places = dict.fromkeys((*upwards(os.fsdecode(task.spec.folder)), *(install.folder for install in project.installs)))
    found = [posixpath.join(tree, place, name) for place in places for name in PROJECT_PROGRAMS]
    found += [home + project.env["BUNDLE_BIN"][1:]] if "BUNDLE_BIN" in project.env else []
    return [path for path in (*[str(folder / GUARDED)] * (folder / GUARDED).is_dir(), *found) if ":" not in path]


def store_environment(folder: Path, project: ProjectEnvironment) -> None:
    """Write the environment of a task; raises OSError."""
    (folder / STORED).write_text(json.dumps(asdict(project)))


def load_environment(folder: Path) -> ProjectEnvironment:
    """Read the environment of a task; an empty one if it has none."""
    try:
        stored = json.loads(read_plain(folder / STORED, READ_BYTES_MAX) or b"{}")
        found = ProjectEnvironment(**stored)
        return replace(
            found,
            binds=[Bind(**one) for one in stored.get("binds", ())],
            installs=[Install(**one) for one in stored.get("installs", ())],
        )
    except (ValueError, TypeError):
        return ProjectEnvironment()


async def prepare_environment(context: TaskContext, task: Task) -> ProjectEnvironment:
    """Work out and store the environment of a task whose tree, if it has one, is checked out.

    Raises:
        OSError: The task's folder cannot be written.
    """
    context, folder = context.for_task(task.spec), context.folder_of(task.key)
    read = partial(_read_tree, folder)
    if task.spec.step is not None and task.spec.step.read_only:
        return ProjectEnvironment()
    exists = partial(_read_tree, folder, bytes_max=1)
    if not (
        has_setup(task.spec)
        or _builds_java(context, task, exists)
        or any(_uses(language, task, exists) for language in TITLES)
    ):
        return ProjectEnvironment()
    return await trio.to_thread.run_sync(
        _prepare, context, task, read, context.is_mine(task.key.requester), abandon_on_cancel=True
    )


def _read_tree(folder: Path, path: str, bytes_max: int = READ_BYTES_MAX) -> bytes:
    with suppress(OSError), opened_folder(folder / "tree") as tree:
        if (content := read_linked(tree, path, bytes_max)) is not None:
            return content
        if read_link(tree, path):
            return UNREADABLE
    return b""


def _program(task: Task) -> str:
    """Return the program of a task's command as it was typed; empty for an agent or a terminal."""
    if task.spec.agent is not None or task.spec.terminal is not None:
        return ""
    return os.fsdecode(b"".join(program_words(task.spec.argv)[:1]))


def _has_file(task: Task, read: Read, names: Sequence[str]) -> bool:
    return task.spec.tree is not None and any(
        read(posixpath.join(folder, name)) for folder in upwards(os.fsdecode(task.spec.folder)) for name in names
    )


def has_manifest(context: TaskContext, task: Task) -> bool:
    """Check whether a task starts in a project of Python or Node, whose tools do not fetch dependencies by
    themselves.
    """
    exists = partial(_read_tree, context.folder_of(task.key), bytes_max=1)
    return _has_file(task, exists, (*INSTALLERS["pip"].manifests, *INSTALLERS["npm"].manifests))


def _uses(language: str, task: Task, read: Read) -> bool:
    """Check whether a task probably starts Python or Node: its command names one, or it works in such a project with a
    program that may.
    """
    if _USED_IN_COMMAND[language].search(b" ".join(task.spec.argv)):
        return True
    if task.spec.tree is None or _program(task) in (*READING_PROGRAMS, "sleep", "uname"):
        return False
    return _has_file(task, read, (*INSTALLERS["pip" if language == PYTHON else "npm"].manifests, *PIN_FILES[language]))


def _builds_java(context: TaskContext, task: Task, read: Read) -> bool:
    """Check whether a task needs settings for Maven or Gradle; without a sandbox and automatic setup they use the
    user's own.
    """
    if task.spec.access.as_me or (context.sandbox == "none" and task.spec.auto_setup is None):
        return False
    tools = [install.tool for install in task.spec.auto_setup.installs] if task.spec.auto_setup else []
    return bool({"maven", "gradle"} & set(tools) or _JAVA_BUILD.search(b" ".join(task.spec.argv))) or _has_file(
        task, read, (*INSTALLERS["maven"].manifests, *INSTALLERS["gradle"].manifests)
    )


def has_own_setup(task: Task) -> bool:
    """Check whether a task's setup is a script or a user's command, and not only installs of the table."""
    spec = task.spec
    return bool(spec.setup or (spec.auto_setup and any(one.tool not in INSTALLERS for one in spec.auto_setup.installs)))


def _prepare(context: TaskContext, task: Task, read: Read, is_mine: bool) -> ProjectEnvironment:
    folder, spec, settings = context.folder_of(task.key), task.spec, context.settings
    is_own = has_own_setup(task)
    project, mirrors = (
        ProjectEnvironment(keep=[name for name in settings.keep if is_own or name.startswith("~/")]),
        "",
    )
    if spec.auto_setup is not None and is_mine:
        mirrors = _add_own_tools(project, context, task, read)
    else:
        project.versions += _version_notes(context, task, read, is_mine=is_mine)
    path = project.path or context.environment.get("PATH", "")
    if context.sandbox != "none":
        path = visible_path(context, path, [*project.binds, *shown_binds(context)])
    if spec.auto_setup is not None:
        program = posixpath.basename(_program(task))
        _add_installs(project, spec, path, context.directory.me.name)
        if spec.step is not None:  # A job's check must notice a step that broke the install.
            _add_builds(project)
        else:
            project.installs = [
                replace(one, may_fail=True) if is_needless(one, program) else one for one in project.installs
            ]
        if spec.access.as_me:  # The user's own store has most packages already.
            project.env = {name: value for name, value in project.env.items() if name not in PNPM_STORE}
        if not (is_own or only_reads(spec)):
            project.skipped += left_out_notes(os.fsdecode(spec.folder), program, read)
    if _builds_java(context, task, read):
        is_moved = context.has_mounts and (has_setup(spec) or spec.agent is not None or spec.terminal is not None)
        has_proxy = context.has_mounts and task.caps.network_of(settings.network) == NETWORK_ON
        files, env = java_settings(INSIDE_HOME if is_moved else str(folder / "home"), EGRESS_PORT * has_proxy, mirrors)
        project.files |= files
        project.env |= env
    if has_setup(spec) and agent_of(spec):
        _link_guarded(folder, path)
        project.binds.append(Bind(str(folder / WRAPPERS)))
    store_environment(context.folder_of(task.key), project)
    return project


def _add_own_tools(project: ProjectEnvironment, context: TaskContext, task: Task, read: Read) -> str:
    """Add this machine's toolchains and mirrors, and return those of Maven."""
    folder, spec, shell = context.folder_of(task.key), task.spec, context.shell
    installs = spec.auto_setup.installs if spec.auto_setup else ()
    first = {INSTALLERS[one.tool].language: one for one in reversed(installs) if one.tool in INSTALLERS}
    start = os.fsdecode(spec.folder)
    pins = {
        name: find_pin_untrusted(
            name, start if name not in first or first[name].folder in upwards(start) else first[name].folder, read
        )
        for name in TITLES
    }
    unused = [name for name, pin in pins.items() if pin and _is_unused_at_home(task, name, pin)]
    if pins[PYTHON] is None and spec.auto_setup and re.fullmatch(r"3\.[0-9]+", spec.auto_setup.python):
        pins[PYTHON] = Pin(spec.auto_setup.python, "your virtual environment")
    wanted = "" if "/" in _program(task) else _program(task)
    uses_uv = any(INSTALLERS["uv"] in _installers_of(one) for one in installs) or "uv" in programs_in(
        read(SETUP_PATH)[:SETUP_BYTES_MAX]
    )
    hidden = hidden_folders(context)
    tools, registries = (
        find_toolchains(shell, pins, wanted, uses_uv=uses_uv, machine=context.directory.me.name, unused=unused),
        read_registries(shell.variables(), hidden),
    )
    certificates = [
        bind
        for path in registries.certificates
        for bind in (*links_to(path), Bind(os.path.realpath(path), optional=True))
    ]
    project.binds = [
        bind
        for bind in (*tools.binds, *certificates, *registries.binds)
        if bind.link or not refused_path(os.path.realpath(bind.source), hidden)
    ]
    project.binds.append(Bind(str(folder / WRAPPERS)))
    (folder / WRAPPERS).mkdir(exist_ok=True)
    # Scripts and not links: a Python that is started through a link looks for its library beside the link when it makes
    # a venv.
    languages = [name for name in PROGRAMS_OF if not spec.access.as_me or _differs(shell, name, pins[name])]
    for name in (name for language in languages for name in PROGRAMS_OF[language] if name in tools.programs):
        (folder / WRAPPERS / name).write_bytes(
            os.fsencode(f'#!/bin/sh\nexec {shlex.quote(tools.programs[name])} "$@"\n')
        )
        (folder / WRAPPERS / name).chmod(0o755)
        project.wrapped[name] = tools.programs[name]
    project.versions = tools.notes
    project.missing = tools.missing
    if spec.access.as_me:  # Its tools read the user's own settings, with their logins.
        project.path = f"{folder / WRAPPERS}:{shell.variables()['PATH']}"
    else:
        project.path = ":".join((str(folder / WRAPPERS), *tools.path))
        project.env, project.files = {**tools.env, **registries.env}, registries.files
        project.skipped += dict.fromkeys(registries.left_out)
    if not (shell.answers() or spec.access.as_me):
        project.versions.append(
            f"the login shell on {context.directory.me.name} did not answer, so the task has only the tools on the "
            "node's PATH. "
        )
    project.hosts = [
        host
        for host in dict.fromkeys(registries.hosts)
        if int(host.rpartition(":")[2]) not in context.settings.closed_ports
    ]
    mirrors = repr((registries.env, registries.files, registries.maven_mirrors))
    project.stamps = tools.stamps() if spec.access.as_me else {**tools.stamps(), **tools.env, "mirrors": mirrors}
    project.key = repr((tools.fingerprint(), project.env, project.files, registries.maven_mirrors))
    index = registries.python_index.rstrip("/").encode()
    if index and any(one.tool == "uv" and index not in read(posixpath.join(one.folder, "uv.lock")) for one in installs):
        project.env["UV_NO_SYNC"] = "1"
    return registries.maven_mirrors


def _is_unused_at_home(task: Task, language: str, pin: Pin) -> bool:
    """Check whether the requester is known to have another version, so that advice to get this one would mislead."""
    at_home = dict(zip(LANGUAGES, task.spec.place.versions, strict=False)).get(language, "")
    return bool(at_home) and bool(pin.version) and not pin.version.startswith("lts/") and pin.fit(at_home) < 2


def _differs(shell: UserShell, language: str, pin: Pin | None) -> bool:
    """Check whether a pin asks for another version than the shell's, which may be that of an activated environment."""
    usual = shell.runtime(language)
    return pin is not None and (usual is None or pin.fit(usual.version, usual.lts) < 2)


def _add_installs(project: ProjectEnvironment, spec: TaskSpec, path: str, machine: str) -> None:
    """Add the installs whose tools are on a PATH, and say what the others lack."""
    lacks = {one: _lack_of(one, path, machine) for one in (spec.auto_setup.installs if spec.auto_setup else ())}
    possible = [install for install, lack in lacks.items() if not lack]
    for install, lack in lacks.items():
        what = f"the {install.tool} dependencies{install.folder and f' of {install.folder}'}"
        if lack and is_required(install, spec, possible):
            project.refusal = f"{what} cannot be installed: {lack}; to go without them, add --no-setup"
        elif lack and not install.is_deferred:
            project.skipped.append(f"{what} were not installed: {lack}. ")
    if all(install.is_deferred for install in possible):
        return
    for install in possible:
        if (
            "UV_NO_SYNC" in project.env
            and (options := install.command.removeprefix(INSTALLERS["uv"].command)) != install.command
        ):
            install = replace(install, command=_UV_BY_MIRROR.format(options))
        project.installs.append(install)
        for used in _installers_of(install):
            project.keep += [name for name in used.kept if name not in project.keep]
            project.env |= used.env


def _lack_of(install: Install, path: str, machine: str) -> str:
    """Name the program that an install does not find on a PATH, and how to get it; empty if it finds all."""
    installer, word = INSTALLERS.get(install.tool), install.command.partition(" ")[0]
    needed = [installer.program, *[word] * (word in ("mvn", "gradle"))] if installer else []
    missing = next((name for name in needed if not shutil.which(name, path=path)), "")
    advice = f"; there: {installer.get}" if installer and installer.get else ""
    return missing and f"the task has no {missing} on {machine}{advice}"


def _add_builds(project: ProjectEnvironment) -> None:
    """Compile in a job's setup, so that the cache has the result. A mistake in the code is for the check to report."""
    for at, install in enumerate(project.installs):
        if (installer := INSTALLERS.get(install.tool)) and installer.build:
            project.installs[at] = replace(install, command=f"{install.command} && ({installer.build} || true)")
            project.keep.append(posixpath.join(install.folder, "target"))


def _installers_of(install: Install) -> list[Installer]:
    """List the package managers of an install; of a user's own command, those that it starts."""
    if install.tool in INSTALLERS:
        return [INSTALLERS[install.tool]]
    programs = programs_in(install.command.encode())
    return [one for tool, one in INSTALLERS.items() if tool in programs or one.program in programs]


def _version_notes(context: TaskContext, task: Task, read: Read, *, is_mine: bool) -> Iterator[str]:
    """Tell where a task without this machine's toolchains gets another Python or Node than its tree pins or the user's
    shell has.
    """
    shell = context.shell
    path = (shell.variables() if task.spec.access.as_me else context.environment).get("PATH", "")
    if context.sandbox != "none":
        path = visible_path(context, path, shown_binds(context))
    script = programs_in(read(SETUP_PATH)[:SETUP_BYTES_MAX]) if task.spec.setup else []
    advice = (
        "; --auto-setup uses that machine's own toolchains"
        if is_mine and task.spec.tree and task.spec.step is None
        else ""
    )
    for language, title in TITLES.items():
        if not _uses(language, task, read) or (language == PYTHON and "uv" in script):  # uv follows the pin by itself.
            continue
        program = shutil.which(PROGRAMS[language], path=path)
        if program is None or (got := shell.runtime(language, program)) is None:
            continue
        if pin := find_pin_untrusted(language, os.fsdecode(task.spec.folder), read):
            if pin.fit(got.version, got.lts) < 2 and not _is_unused_at_home(task, language, pin):
                yield f"{pin_note(language, pin, got)}{advice}. "
        elif is_mine and (usual := shell.runtime(language)) is not None and usual.version != got.version:
            if _is_unused_at_home(task, language, Pin(usual.version.rpartition(".")[0], "")):
                continue
            yield (
                f"the task has {title} {got.version}, while the shell on {context.directory.me.name} has "
                f"{usual.version}{advice}. "
            )


def _link_guarded(folder: Path, path: str) -> None:
    """Link the programs that an agent starts without a question into a folder that precedes the project's, so that no
    package can replace them.
    """
    (folder / GUARDED).mkdir(parents=True, exist_ok=True)
    for name in _AGENTS_START:
        if found := shutil.which(name, path=path):
            with suppress(FileExistsError):
                (folder / GUARDED / name).symlink_to(found)


def add_to_home_file(home: Path, path: str, text: str, *, if_absent: bool = False) -> None:
    """Append a text to a file in a task's home unless it is there already. What the task has put in the way stays, and
    links are not followed.

    Args:
        home: The task's home.
        path: Path in it.
        text: Whole lines.
        if_absent: A file that exists stays as it is, since it may be one that a setup script has cached.
    """
    with suppress(OSError), opened_folder(home) as top, inner_place(top, path.encode(), make=True) as (at, name):
        flags = os.O_RDWR | os.O_APPEND | os.O_CREAT | (os.O_EXCL if if_absent else 0)
        with os.fdopen(open_file(at, os.fsdecode(name), flags), "r+b") as file:
            if os.fsencode(text) not in file.read(READ_BYTES_MAX):
                file.write(os.fsencode(text))
