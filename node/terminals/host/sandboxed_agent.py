"""Prepares an interactive agent in a sandbox: its home with this machine's login, and hooks that report to a socket of
its own.

As in a delegated task, it gets the instructions and settings that came with the terminal, and none from the tree.
"""

from __future__ import annotations

import json
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

from mesh.base.errors import Refused
from node.base.agents.catalog import task_part, terminal_part
from node.base.agents.parts.terminal import Sandbox
from node.base.agents.registry import get_agent
from node.base.home.lock import write_note
from node.base.messages.agent_config import ConfigFile
from node.hooks.command import hooks_of
from node.hooks.gate.compiled import compile_rules, read_compiled
from node.tasks.agent.config import install_config, write_home
from node.tasks.agent.setup import UNINSTALLED, AgentSetup, has_credential_proxy, lack_of, login_here, program_of
from node.tasks.agent.task_gate import PYTHON, hook_modules, hook_start, python_binds, with_present_rules
from node.tasks.executor.credential_proxy import ProxyCredentials, encode_credentials
from node.tasks.launcher.mounts import Bind
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task
from node.terminals.host.command import agent_arguments

HOOKS_FOLDER = "hooks"
"""Folder in a terminal's own with its hook, rules and socket; read-only in the sandbox."""
INSIDE_HOOKS = "/hivemesh"


def prepare_sandboxed_agent(
    context: TaskContext, task: Task, resume: str, cwd: Path, tree: Path, home: str, memory: str
) -> AgentSetup:
    """Prepare the home and the hooks of a terminal's agent, and return its command.

    Args:
        context: Shared dependencies of the task code.
        task: A terminal whose tree is checked out, and in which nothing runs.
        resume: Session to continue, or empty.
        cwd: Folder in which the agent starts, outside the sandbox.
        tree: Path of the tree inside.
        home: Path of the home inside.
        memory: The index of the project's memory, or empty.

    Raises:
        Refused: The agent is no longer installed or logged in.
        OurFault, OSError: Its files cannot be written.
    """
    spec, state, folder = task.spec.terminal, task.terminal, context.folder_of(task.key)
    assert spec is not None
    assert state is not None
    program, login, known = (
        program_of(context, spec.agent),
        login_here(context, spec.agent, spec.login),
        task_part(spec.agent),
    )
    if program is None or login.why_not:
        reason, sentence = lack_of(context, spec.agent, login=spec.login) or UNINSTALLED
        raise Refused(sentence, reason=reason)
    config = install_config(context, task, login, cwd, [str(tree)], home)
    installed, login = config.installation, replace(login, model=config.model)
    spec = replace(spec, effort=spec.effort or config.effort)
    credentials = b""
    if known.address in login.env and has_credential_proxy(context, task):
        login, address, keys = known.with_placeholders(login, context.entropy)
        proxy = ProxyCredentials(address, keys, 0)
        credentials, login = encode_credentials(proxy), replace(login, env={**login.env, known.address: proxy.inside})
    start = str(tree / cwd.relative_to(folder / "tree"))
    levels = [one for one in (cwd, *cwd.parents) if one.is_relative_to(folder / "tree")]
    has_settings = any(os.path.lexists(one / get_agent(spec.agent).folder) for one in levels)
    sandbox = Sandbox(login, installed, str(tree), start, has_settings, bool(spec.options), memory)
    command = terminal_part(spec.agent).in_sandbox(sandbox)
    write_home(folder / "home", (ConfigFile(name, data) for name, data in command.files.items()))
    _write_hooks(context, task, start, config.rules)
    hooks = hooks_of(
        spec.agent, lambda event: [PYTHON, "-I", "-S", f"{INSIDE_HOOKS}/start.py", event], f"{INSIDE_HOOKS}/start.py"
    )
    arguments = agent_arguments(
        spec,
        resume,
        {**installed.fixed_settings, **hooks},
        [*installed.options, *command.arguments],
        first=state.attempt == 1,
    )
    hooks_folder = str(folder / HOOKS_FOLDER)
    binds = (
        *map(Bind, program.needs),
        *config.binds,
        Bind(hooks_folder, INSIDE_HOOKS),
        *python_binds(context.settings.sandbox_read, f"{hooks_folder}/empty"),
    )
    env = {**known.environment("/tmp"), **login.env, **command.environ}
    return AgentSetup(
        tuple(map(os.fsencode, (*program.words, *arguments))),
        env=env,
        binds=binds,
        secrets=tuple(map(str.encode, known.secrets(login))),
        credentials=credentials,
        notes=config.notes,
        domains=known.model_domains(login),
    )


def _write_hooks(context: TaskContext, task: Task, start: str, carried: list[dict[str, Any]]) -> None:
    assert task.spec.terminal is not None
    own = context.folder_of(task.key)
    for name in ("gate", "run", "empty"):
        (own / HOOKS_FOLDER / name).mkdir(0o700, parents=True, exist_ok=True)
    (own / HOOKS_FOLDER / "modules").write_bytes(hook_modules())
    (own / HOOKS_FOLDER / "start.py").write_text(
        hook_start("TerminalHook", f"[sys.argv[1], '--agent', {task.spec.terminal.agent!r}, '--home', folder]")
    )
    gate = f"{own}/{HOOKS_FOLDER}/gate"
    # At a restart, the lines of the tree stay as they were before any of its code ran.
    compiled = read_compiled(gate) or compile_rules(
        (), protected=[INSIDE_HOOKS], tree=f"{own}/tree", project=task.spec.project, start=start
    )
    compiled = {**compiled, "agent_rules": carried}
    write_note(f"{gate}/rules.json", json.dumps(with_present_rules(context, task, compiled)))
