"""Agent setup on the worker: finds the agent's program and login, and prepares the home in which it runs."""

from __future__ import annotations

import dataclasses
import os
import re
import shlex
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from glob import escape, glob
from pathlib import Path

import trio

from mesh.base.errors import Refused, Unreachable, write_fault
from node.base.agents.catalog import GATE, JOB_AGENTS, PLACES, TASK_AGENTS, task_part
from node.base.agents.credentials import KEY_HELPER, KEYCHAIN, KEYRING, RUN_OUT, Login, LoginSource, UnusableSettings
from node.base.agents.parts.task import Launch
from node.base.agents.prompt_text import Author, prompt_for
from node.base.agents.registry import find_agent, get_agent, title_of
from node.base.system.files import inner_place, opened_folder
from node.base.system.login_shell import login_shell
from node.tasks.agent.config import install_config
from node.tasks.agent.conversations import earlier_task, link_earlier_trees, restore_conversation
from node.tasks.agent.hidden_paths import load_closed
from node.tasks.agent.logins import login_folder, login_variables, usual_folder, with_login
from node.tasks.agent.task_gate import TaskGate, build_task_gate, has_tools
from node.tasks.executor.credential_proxy import ProxyCredentials, encode_credentials
from node.tasks.launcher.bwrap import NETWORK_ON, is_system
from node.tasks.launcher.mounts import Bind
from node.tasks.state.agent_spec import limit_budget
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

UNINSTALLED = ("no_agent", "the agent is no longer installed")
HEAD_BYTES = 8192
"""Number of bytes of a program that are read to find its interpreter, or the program that a shim starts."""
VERSION_MANAGERS = ("mise", "volta-shim")
"""Programs of version managers. Links to them start another program by the name of the link, which does not work in a
sandbox.
"""
INSTALLATIONS = (
    ("ASDF_DATA_DIR", ".asdf", "installs/*/*"),
    ("NODENV_ROOT", ".nodenv", "versions/*"),
    ("VOLTA_HOME", ".volta", "tools/image/packages/@*/*"),
    ("VOLTA_HOME", ".volta", "tools/image/node/*"),
)
"""Where version managers keep the programs behind their shims: variable for the directory, its default in the home,
pattern below it.
"""
_PNPM_TARGET = re.compile(rb'"\$basedir/([^"$\n]+)"[ \t]+"\$@"')
PATIENCE_S = 60.0
"""Time that an agent waits for an answer beyond the node's own limit, so that it still receives the node's denial with
the reason.
"""
RENEW_S = 20.0
"""Time an agent's program has to renew its login before it is stopped."""
_OWN_SERVER = "they need a provider with an address of its own"
HERE = "this machine"
READER_NOTE = " Your shell sees only programs that read, so `which` does not show what this machine has installed."
GIVEN_NOTE = "HiveMesh: your user sent these files along. If the text above names them by other paths, use these:"
LACKING_NOTE = (
    "HiveMesh: these build folders exist on your user's machine, and were not sent: {}. A failure may come from that, "
    "so build them before you change any code for it."
)
CALLER_NOTE = (
    'HiveMesh: another agent submitted this task. To ask it, use the tool publish with to="caller" and '
    'kind="question"; read_inbox then waits for its answer.'
)


@dataclass(frozen=True, slots=True)
class AgentProgram:
    """An agent's program as installed on this machine.

    Attributes:
        words: Command that starts it, with absolute paths without links.
        needs: Files and directories that it consists of, without those of the system.
    """

    words: tuple[str, ...]
    needs: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class AgentSetup:
    """Command of a task, and what it needs beyond the usual environment and sandbox.

    Attributes:
        argv: Command.
        stdin: Standard input of the command.
        env: Further environment variables.
        binds: Further paths of this machine that are visible in the sandbox.
        secrets: Strings that are masked in the output.
        credentials: Encoded configuration of the credential proxy; empty if the task does not use it.
        notes: Lines for the user before the command's output.
        domains: Those of its model.
    """

    argv: tuple[bytes, ...]
    stdin: bytes = b""
    env: Mapping[str, str] = field(default_factory=dict)
    binds: tuple[Bind, ...] = ()
    secrets: tuple[bytes, ...] = ()
    credentials: bytes = b""
    notes: tuple[str, ...] = ()
    domains: tuple[str, ...] = ()


def find_program(name: str, own: Mapping[str, str]) -> AgentProgram | None:
    """Find a program in PATH or where installers usually put it; returns None if it is not installed.

    Args:
        name: Name of the program, or its absolute path.
        own: Environment of the node.
    """
    return next(filter(None, (_inspect_program(path, own) for path in _executables(name, _folders(own)))), None)


def find_executable(name: str, own: Mapping[str, str]) -> str | None:
    """Find a program as :func:`find_program` does, but as a shell would start it: links and shims stay as they are."""
    return next(_executables(name, _folders(own)), None)


def program_name(context: TaskContext, agent: str) -> str:
    """Return the name or path of the program that this machine starts for an agent."""
    return context.settings.programs.get(agent, agent)


def program_of(context: TaskContext, agent: str) -> AgentProgram | None:
    """Find the program of an agent. One that a setting names may be a wrapper, so it needs the usual one's
    files too.
    """
    name = program_name(context, agent)
    found = find_program(name, context.environment)
    usual = find_program(agent, context.environment) if name != agent else None
    return AgentProgram(found.words, tuple(dict.fromkeys((*found.needs, *usual.needs)))) if found and usual else found


def lack_of(context: TaskContext, agent: str, machine: str = "", *, login: str = "") -> tuple[str, str] | None:
    """Call :func:`why_unavailable` for this machine and its settings; ``machine`` replaces its name in the sentence."""
    name = machine or context.directory.me.name
    if login and agent in TASK_AGENTS:
        return _lack_of_named(context, agent, login)
    return why_unavailable(
        agent, context.environment, context.now_ms(), name, program_name(context, agent), context.settings.token_file
    )


def _lack_of_named(context: TaskContext, agent: str, login: str) -> tuple[str, str] | None:
    """Say what a named login lacks; the usual remedies would mend another login."""
    try:
        lack = lack_of(with_login(context, agent, login), agent)
    except Refused as unknown:
        return unknown.reason, unknown.message
    if lack is None or lack[0] == "no_agent" or not task_part(agent).enter:
        return lack
    credentials = login_here(context, agent, login)
    if credentials.remedy:
        return lack
    known, part, why_not = get_agent(agent), task_part(agent), credentials.why_not
    folder = login_variables(context, agent, login)[known.folder_variable]
    enter = f"{known.folder_variable}={shlex.quote(folder)} {part.enter}" if folder else part.enter
    remedy = {
        KEYCHAIN: "put a token of `claude setup-token` as CLAUDE_CODE_OAUTH_TOKEN into `env` of "
        f"{login_folder(context, agent, login)}/settings.json",
        KEYRING: f'set cli_auth_credentials_store = "file" in its config.toml and run `{enter}` there',
    }.get(why_not, f"run `{enter}` there")
    return lack[0], f"{known.title} on {context.directory.me.name}, login {login}: {why_not}; {remedy}"


def login_here(context: TaskContext, agent: str, login: str = "") -> Login:
    """Call :func:`login_of` for this machine and its settings; raises Refused for an unknown name of a login."""
    context = with_login(context, agent, login)
    return login_of(agent, context.environment, context.now_ms(), context.settings.token_file)


def _executables(name: str, folders: Iterable[str]) -> Iterator[str]:
    paths = [name] if os.path.isabs(name) else (os.path.join(folder, name) for folder in folders)
    return (path for path in paths if os.path.isfile(path) and os.access(path, os.X_OK))


def _is_shim(real: str) -> bool:
    """Return whether a path without links is a version manager or one of its scripts, which asdf, nodenv and others
    keep in ``shims``.
    """
    return os.path.basename(real) in VERSION_MANAGERS or os.path.basename(os.path.dirname(real)) == "shims"


def _folders(own: Mapping[str, str]) -> Iterator[str]:
    yield from (folder for folder in own.get("PATH", "").split(":") if folder.startswith("/"))
    home = own.get("HOME", "")
    if home.startswith("/"):
        yield from (os.path.join(home, place) for place in PLACES)
        yield from sorted(glob(f"{escape(home)}/.nvm/versions/node/*/bin"), reverse=True)
        data = own.get("MISE_DATA_DIR") or os.path.join(
            own.get("XDG_DATA_HOME") or os.path.join(home, ".local/share"), "mise"
        )
        yield from sorted(glob(f"{escape(data)}/installs/*/*/bin"), reverse=True)
        for variable, default, pattern in INSTALLATIONS:
            yield from sorted(
                glob(f"{escape(own.get(variable) or os.path.join(home, default))}/{pattern}/bin"), reverse=True
            )


def _inspect_program(path: str, own: Mapping[str, str]) -> AgentProgram | None:
    """Determine the files of a program: itself, the packages around it, and its interpreter. Returns None for a shim,
    or if the interpreter is missing.
    """
    real = os.path.realpath(path)
    if _is_shim(real):
        return None
    try:
        with open(real, "rb") as file:
            head = file.read(HEAD_BYTES)
    except OSError:
        return None
    if head.startswith(b"#!/bin/sh") and (targets := _PNPM_TARGET.findall(head)):
        target = os.path.join(os.path.dirname(real), os.fsdecode(targets[-1]))
        return None if os.path.realpath(target) == real else _inspect_program(target, own)
    reader = _interpreter(head, os.path.dirname(path), own) if head.startswith(b"#!") else ""
    if reader is None:
        return None
    words = (reader, real) if reader else (real,)
    # pnpm keeps each package in a directory of its own below .pnpm, with links between them.
    around = next((folder for folder in ("/.pnpm/", "/node_modules/") if folder in real), "")
    packages = real.split(around)[0] + around.rstrip("/") if around else real
    needs = [packages, *words[:-1]]
    prefix = os.path.dirname(os.path.dirname(words[0]))
    if os.path.isdir(f"{prefix}/conda-meta") and os.path.isdir(f"{prefix}/lib"):
        needs.append(f"{prefix}/lib")  # Conda's programs load their libraries from there.
    return AgentProgram(words, tuple(one for one in needs if not is_system(one)))


def _interpreter(head: bytes, folder: str, own: Mapping[str, str]) -> str | None:
    """Find the interpreter of a script that starts with ``env``: beside it, as with Node.js, or like a program. None if
    it is missing; empty for other scripts.
    """
    words = shlex.split(os.fsdecode(head[2:].split(b"\n")[0]))
    named = [word for word in words[1:] if not word.startswith("-")]
    if not words or os.path.basename(words[0]) != "env" or not named or "=" in named[0]:
        return ""
    programs = map(os.path.realpath, _executables(named[0], (folder, *_folders(own))))
    return next((program for program in programs if not _is_shim(program)), None)


def login_of(agent: str, own: Mapping[str, str], now_ms: int, token_file: str = "") -> Login:
    """Find the credentials for an agent's service on this machine.

    Args:
        agent: Name of the agent.
        own: Environment of the node.
        now_ms: Wall clock time.
        token_file: File with the stored token of Claude Code; it need not exist.
    """
    home = own.get("HOME", "/")
    try:
        return task_part(agent).login(LoginSource(own, home, usual_folder(agent, own, home), now_ms, token_file))
    except UnusableSettings as unusable:
        return unusable.login


def why_unavailable(
    agent: str, own: Mapping[str, str], now_ms: int, machine: str, program: str = "", token_file: str = ""
) -> tuple[str, str] | None:
    """Return why an agent cannot work on this machine, as a reason code and a sentence with a remedy; None
    if it can.
    """
    if (known := find_agent(agent)) is None:
        return "no_agent", f"{machine} does not know the agent {agent}; name another one"
    if find_program(program or agent, own) is None:
        if program not in ("", agent):  # The path stays on this machine.
            return (
                "no_agent",
                f"{known.title} cannot start on {machine}: its setting agents.{agent} names no program that can run; "
                "there: hivemesh doctor",
            )
        if any(_executables(agent, _folders(own))):
            why = "only a shim of a version manager was found, or a script without its interpreter"
            return (
                "no_agent",
                f"{known.title} cannot start on {machine}: {why}; start its node with the real programs in PATH",
            )
        return "no_agent", f"{known.title} is not installed on {machine}; there: {known.install}"
    if (part := known.task) is None:
        return "no_agent", f"{known.title} cannot run as a task on {machine}"
    login = login_of(agent, own, now_ms, token_file)
    why_not = login.why_not
    if login.remedy:
        return "no_login", f"{known.title} on {machine}: {why_not}; {login.remedy}"
    if why_not and not part.enter:
        return "no_login", f"{known.title} on {machine}: {why_not}"
    if why_not == KEYCHAIN:
        store = f"store it{'' if machine == HERE else ', there'}: hivemesh config claude-token"
        return (
            "no_login",
            f"{known.title} on {machine}: {why_not}; get a token for your subscription with `claude setup-token`, "
            f"and {store}",
        )
    if why_not == RUN_OUT:
        return (
            "login_over",
            f"{known.title} on {machine}: {why_not}; run `{part.enter}` there, or `{part.leave}` to use an API key",
        )
    if why_not:
        keys = " or ".join(variable for variable, _ in part.keys)
        remedy = f"start its node with {keys}"
        if why_not != KEY_HELPER:
            remedy = f"run `{part.enter}` there, or {remedy}"
        if why_not == KEYRING:
            remedy = f'set cli_auth_credentials_store = "file" in its config.toml and {remedy}'
        return "no_login", f"{known.title} on {machine}: {why_not}; {remedy}"
    return None


async def renew_login(context: TaskContext, task: Task) -> None:
    """Renew an expired login of a task's agent; does nothing for a command or a valid login.

    The agent's own program renews it for the user of this machine. It runs with a fixed command, outside of any
    repository and without a prompt.
    """
    if task.spec.agent is not None:
        await renew_login_of(context, task.spec.agent.agent, task.spec.agent.login)


async def renew_login_of(context: TaskContext, name: str, login: str) -> None:
    """Renew a login of an agent if it has expired."""
    lack, program = lack_of(context, name, login=login), program_of(context, name)
    if lack is None or lack[0] != "login_over" or program is None:
        return
    own = with_login(context, name, login).environment
    with trio.move_on_after(RENEW_S), suppress(OSError):
        words = [*program.words, *task_part(name).renew]
        await trio.run_process(
            words, env=own, cwd="/", check=False, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )


async def check_agent(context: TaskContext, task: Task) -> tuple[str, str] | None:
    """Return why a task's agent cannot work here, as a reason code and a sentence; None if it can, and for
    a command.
    """
    if task.spec.agent is None:
        return None
    if task.spec.agent.continues and earlier_task(context, task) is None:
        return (
            "no_conversation",
            f"{context.directory.me.name} did not keep that conversation; start a new one with hivemesh delegate",
        )
    await renew_login(context, task)
    name, me = task.spec.agent.agent, context.directory.me.name
    lack = lack_of(context, name, login=task.spec.agent.login) or await _why_unfit(context, task, name)
    if (
        lack is None
        and not context.is_mine(task.key.requester)
        and not task_part(name).works_with_placeholders(login_here(context, name))
    ):
        return (
            "no_login",
            f"{title_of(name)} on {me} uses a login that cannot be used for other people's tasks; "
            f"{'start its node with an API key in the environment' if task_part(name).server else _OWN_SERVER}",
        )
    return lack


async def _why_unfit(context: TaskContext, task: Task, agent: str) -> tuple[str, str] | None:
    """Return why an agent that has its program and a login must not do a task, as :func:`check_agent` does."""
    known, part, me = get_agent(agent), task_part(agent), context.directory.me.name
    if task.spec.step is not None and not known.works_in_jobs:
        return "no_agent", f"{known.title} takes no steps of jobs on {me}"
    if part.needs_sandbox and context.sandbox == "none":
        return "sandbox", f"tasks of {known.title} need a sandbox, and {me} has none; there: hivemesh doctor"
    if part.oldest_major and await is_too_old(agent, program_of(context, agent), context.environment):
        return (
            "no_agent",
            f"tasks need version {part.oldest_major} of {known.title}, since older ones run the tree's plugins. "
            f"The one on {me} is older or did not answer --version; there: {known.install}",
        )
    if part.may_skip_gate and not await _runs_gate(context, agent):
        return (
            "no_agent",
            f"the {known.title} on {me} does not confirm that it runs the hook which applies your rules; "
            f"update HiveMesh there, or install {known.title} {known.tested[-1]}",
        )
    return None


async def _runs_gate(context: TaskContext, agent: str) -> bool:
    if await _version_of(program_of(context, agent), context.environment) in get_agent(agent).tested:
        return True
    program = find_executable(program_name(context, agent), context.environment)
    with suppress(Refused):
        return await task_part(agent).runs_gate(program or agent, context.environment)
    return False


async def is_too_old(agent: str, program: AgentProgram | None, environ: Mapping[str, str]) -> bool:
    """Check whether an agent's program is too old for tasks; one that does not tell its version counts as such."""
    oldest = task_part(agent).oldest_major
    if program is None or not oldest:
        return False
    major = (await _version_of(program, environ)).partition(".")[0]
    return int(major or 0) < oldest


async def _version_of(program: AgentProgram | None, environ: Mapping[str, str]) -> str:
    """Return the version that a program prints; empty if it prints none."""
    from node.base.agents.program_run import ProgramRun

    if program is None:
        return ""
    with trio.move_on_after(RENEW_S), suppress(OSError, Unreachable), tempfile.TemporaryDirectory() as empty:
        run = ProgramRun(program.words, Path(empty), dict(environ))
        await run.run("--version")
        if found := re.search(rb"[0-9]{1,4}[.][0-9][-.0-9a-z]*", run.output):
            return found[0].decode()
    return ""


def agents_of(context: TaskContext) -> tuple[str, ...]:
    """List the agents that can run tasks here."""
    usable = (name for name, why_not in installed(context, TASK_AGENTS).items() if not why_not)
    return tuple(name for name in usable if context.sandbox != "none" or not task_part(name).needs_sandbox)


def installed(context: TaskContext, names: Iterable[str] = JOB_AGENTS) -> dict[str, str]:
    """Return the installed agents, each with the reason why it cannot run tasks; empty if it can.

    An expired login counts as usable, since it can be renewed.
    """
    lacks = {name: lack_of(context, name, HERE) or ("", "") for name in names}
    return {
        name: "" if reason == "login_over" else sentence
        for name, (reason, sentence) in lacks.items()
        if reason != "no_agent"
    }


def prepare_agent(
    context: TaskContext, task: Task, env: Mapping[str, str], cwd: Path, inside: Path, inside_home: str
) -> AgentSetup:
    """Return the command of a task and its needs; for an agent, also prepare the task's home.

    Args:
        context: Shared dependencies of the task code.
        task: A task whose tree is checked out.
        env: Environment of the task, with the paths outside of the sandbox.
        cwd: Directory in which the command starts, as a path outside of the sandbox.
        inside: Path of the tree for the command.
        inside_home: Path of the home for the command.

    Raises:
        Refused: The agent is no longer installed or not logged in.
        OurFault: The home cannot be written.
    """
    if task.spec.agent is None:
        folder = context.folder_of(task.key)
        closed = load_closed(folder)
        return AgentSetup(
            task.spec.argv, binds=closed.binds(folder, (str(inside), str(folder / "tree"))), notes=closed.notes()
        )
    spec = limit_budget(task.spec.agent, task.caps)
    program, login = program_of(context, spec.agent), login_here(context, spec.agent, spec.login)
    if program is None or login.why_not:
        reason, sentence = lack_of(context, spec.agent, login=spec.login) or UNINSTALLED
        raise Refused(sentence, reason=reason)
    _check_place(context, task, spec.agent, cwd)
    trees = [] if context.has_mounts else link_earlier_trees(context, task)
    config = install_config(context, task, login, cwd, [str(inside), *trees], inside_home)
    spec = dataclasses.replace(spec, model=spec.model or config.model, effort=spec.effort or config.effort)
    if config.given:
        spec = dataclasses.replace(spec, prompt="\n".join((spec.prompt, "", GIVEN_NOTE, *config.given)))
    if spec.lacking:
        note = prompt_for(spec.agent, LACKING_NOTE.format(spec.lacking), Author.OTHER)
        spec = dataclasses.replace(spec, prompt=f"{spec.prompt}\n\n{note}")
    part = task_part(spec.agent)
    secrets = tuple(secret.encode() for secret in part.secrets(login))
    credentials = b""
    if not context.is_mine(task.key.requester) or (part.address in login.env and has_credential_proxy(context, task)):
        login, address, keys = part.with_placeholders(login, context.entropy)
        proxy = ProxyCredentials(address, keys, spec.budget_cents, part.routes)
        credentials = encode_credentials(proxy)
        login = dataclasses.replace(login, env={**login.env, part.address: proxy.inside})
    before = earlier_task(context, task)
    resume = restore_conversation(context, before, Path(env["HOME"])) if before else ""
    if (step := task.spec.step) is not None:
        hidden = READER_NOTE * (step.read_only and context.sandbox != "none")
        spec, trees = (
            dataclasses.replace(spec, prompt=f"{spec.prompt}\n\n$HOME is {inside_home}.{hidden}", rules=()),
            [*trees, inside_home],
        )
    # The node denies an unanswered request, with the reason, before the agent stops waiting.
    wait_s = context.times.permission_s + PATIENCE_S
    start = str(inside / cwd.relative_to(context.folder_of(task.key) / "tree"))
    gate = build_task_gate(context, task, spec.agent, inside_home, start, wait_s, config.rules)
    if has_tools(context, task) and spec.caller:
        spec = dataclasses.replace(spec, prompt=f"{spec.prompt}\n\n{CALLER_NOTE}")
    sandboxed = context.sandbox != "none"
    launch = Launch(
        spec,
        login,
        config.installation,
        gate.hook,
        start,
        inside_home,
        sandboxed=sandboxed,
        environ=env,
        resume=resume,
        tools=gate.tools,
        after_call=gate.after_call,
        wait_s=wait_s,
        trees=trees,
        given=sorted({os.path.dirname(path) for path in config.given}),
        # In its own sandbox an agent could write neither its letters nor a commit.
        writable=(inside_home, str(context.folder_of(task.key) / "repo")) if step and not sandboxed else (),
        unprompted=step is not None and (sandboxed or step.read_only),
    )
    found = build_agent_setup(program, launch, gate, own_tmp=context.has_mounts)
    shell = login_shell(context.environment)
    if re.fullmatch("(/usr)?/bin/(bash|zsh)", shell) and not (step and step.read_only):
        # Without the variable Claude Code prefers zsh.
        found = dataclasses.replace(found, env={**found.env, "SHELL": shell})
    return dataclasses.replace(
        found, binds=(*found.binds, *config.binds), secrets=secrets, credentials=credentials, notes=config.notes
    )


def _check_place(context: TaskContext, task: Task, agent: str, cwd: Path) -> None:
    """Refuse a start without the sandbox that the agent needs, or in a tree that could make it run code."""
    part, tree = task_part(agent), context.folder_of(task.key) / "tree"
    if part.needs_sandbox and context.sandbox == "none":
        raise Refused(f"tasks of {title_of(agent)} need a sandbox, which was switched off", reason="sandbox")
    for path in (level / name for level in (cwd, *cwd.parents) for name in part.unsafe_files):
        # A link may lead elsewhere in the sandbox than here.
        if path.is_relative_to(tree) and (os.path.lexists(path) or path.parent.is_symlink()):
            raise Refused(
                f"{title_of(agent)} would load {path.relative_to(tree)}, which can run code past your rules; "
                "remove that file from the tree, or choose another agent",
                reason="agent_config",
            )


def has_credential_proxy(context: TaskContext, task: Task) -> bool:
    """Return whether the task's network access passes our proxy. A server of one's own, often on this machine, can only
    be reached through it.
    """
    return context.sandbox != "none" and task.caps.network_of(context.settings.network) == NETWORK_ON


def build_agent_setup(program: AgentProgram, launch: Launch, gate: TaskGate, *, own_tmp: bool = False) -> AgentSetup:
    """Write the files into a task's home and build the agent's command; ``own_tmp`` if it has a ``/tmp`` of its own.

    Raises:
        OurFault: The home cannot be written.
    """
    part, folder, login = task_part(launch.spec.agent), get_agent(launch.spec.agent).folder, launch.login
    command = part.launch(launch)
    login_files = {f"{folder}/{part.login_file}": login.file} if login.file else {}
    _write(Path(launch.environ["HOME"]), {**command.files, **gate.files, **login_files}, folder)
    return AgentSetup(
        argv=tuple(map(os.fsencode, (*program.words, *command.arguments))),
        stdin=launch.spec.prompt.encode(),
        env={**part.environment("/tmp" if own_tmp else launch.environ["TMPDIR"]), **login.env, **command.environ},
        binds=(*(Bind(path) for path in program.needs), *gate.binds),
        domains=part.model_domains(login),
    )


def _write(home: Path, files: Mapping[str, bytes], folder: str) -> None:
    """Write files into the task's home, readable only by its owner. Links that an earlier setup script left there are
    not followed.
    """
    try:
        with opened_folder(home) as at:
            with suppress(FileExistsError), inner_place(at, folder.encode(), make=True) as (inside, last):
                os.mkdir(last, 0o700, dir_fd=inside)
            for name, data in files.items():
                with inner_place(at, name.encode(), make=True) as (inside, last):
                    fd = os.open(
                        last,
                        os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW,
                        0o400 if name.startswith(GATE) else 0o600,
                        dir_fd=inside,
                    )
                with os.fdopen(fd, "wb") as file:
                    file.write(data)
    except OSError as error:
        raise write_fault(
            "the home of the task", error, hint="check the disk and the permissions of the node's directories"
        ) from error
