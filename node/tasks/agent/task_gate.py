"""The gate of a delegated agent: hook, compiled rules and the Python that runs them, all read-only in the task's
sandbox.

The rules are the present ones of this machine, the sender's, and those of the tree at the task's start, so the agent
cannot end one by editing a file.
"""

from __future__ import annotations

import functools
import json
import marshal
import os
import re
import shlex
import subprocess
import sys
import zlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any

from hive.advice.lesson_block import BEGIN, END
from mesh.base.errors import Refused
from node.base.agents.catalog import GATE, HOOK, JOB_AGENTS, QUESTIONS
from node.base.agents.parts.task import TOOL_S, TaskTools
from node.base.agents.registry import all_agents, hook_of
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.run_settings import RunSettings
from node.base.config.sandbox_paths import is_below
from node.base.projects.clones import read_clones
from node.base.projects.of_task import identity_of_task
from node.base.projects.owners import is_for_another, read_names
from node.base.projects.work_tree import is_real_folder
from node.base.storage.checksummed import read_object, with_checksum
from node.hooks.gate.compiled import compile_rules
from node.hooks.gate.mentions import attachment_refusal
from node.hooks.mcp.tools import COMMAND_S, SETUP_S
from node.hooks.protocol import AFTER_CALL, SUBAGENT_START, TRIGGERS_FILE
from node.tasks.launcher.bundle import IMPORTER, collect
from node.tasks.launcher.bwrap import SYSTEM_FOLDERS
from node.tasks.launcher.mounts import Bind
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

LDD_S = 5.0
"""Seconds for listing Python's shared libraries; after them only those of the system are in the sandbox."""
PYTHON = os.path.realpath(sys.executable)
FINISH_FILE = f"{GATE}/finish.json"
"""File in the home of a job's agent that tells its hook that the budget is used up."""
_ENTRY, _TOOLS_ENTRY = "node.hooks.task_hook", "node.hooks.mcp.task_server"
_AGENT_MODULES = [f"node.base.agents.{one.name}" + (".hook" if one.has("hook") else "") for one in all_agents()]
TOOLS_FILE = "tools.py"
"""Script of the MCP server in the gate's folder; a task that has it has a socket to the node."""
RUN_CODE_FILE = "run_code.py"
"""Script of a reviewer's MCP server in the gate's folder."""
_CANNOT_START = "HiveMesh denied this call: its gate cannot start in this task."


@dataclass(frozen=True, slots=True)
class TaskGate:
    """The gate of one task.

    Attributes:
        hook: Handler for the agent's PreToolUse event.
        files: Contents by path relative to the task's home.
        binds: Read-only mounts for the sandbox.
        tools: None if the task has none.
        after_call: Handlers by event, if the task has lessons for its calls or its sub-agents.
    """

    hook: Mapping[str, str | int]
    files: Mapping[str, bytes]
    binds: tuple[Bind, ...]
    tools: TaskTools | None = None
    after_call: Mapping[str, Mapping[str, str | int]] = field(default_factory=dict)


@cache
def collect_hook_modules() -> bytes:
    """Compile the hook's bundle; blocks. The node does so once it is ready, since an update replaces the files."""
    modules = collect(_ENTRY, _TOOLS_ENTRY, "query.server.mcp.envelope", IMPORTER, *_AGENT_MODULES)
    return zlib.compress(marshal.dumps(modules), level=1)  # It stays in memory.


def hook_modules() -> bytes:
    """Return the bundle from which the hook and the MCP server in a sandbox import their modules."""
    return zlib.decompress(collect_hook_modules())


def build_task_gate(
    context: TaskContext,
    task: Task,
    agent: str,
    inside_home: str,
    start: str,
    wait_s: float,
    carried: Sequence[dict[str, Any]] = (),
) -> TaskGate:
    """Build the gate for a task whose tree is checked out and has not run any of its code yet.

    Args:
        context: Shared dependencies of the task code.
        task: The task.
        agent: Name of its agent.
        inside_home: Path of the task's home for the agent.
        start: Path of the folder in which the agent begins.
        wait_s: Time to wait for a person's answer.
        carried: The compiled rules that came with the task.
    """
    folder, settings = context.folder_of(task.key), context.settings
    homes = list(dict.fromkeys((f"{folder}/home", inside_home)))
    compiled = compile_rules(
        (),
        protected=[f"{home}/{name}" for home in homes for name in (GATE, QUESTIONS)],
        hook={
            "ask": ["/bin/sh", "-c", HOOK, "ask", str(int(wait_s))],
            "reports": f"{inside_home}/{QUESTIONS}",
            **_step_settings(context, task, homes),
        },
        tree=None if task.spec.tree is None else f"{folder}/tree",
        project=task.spec.project,
        start=start,
    )
    compiled = with_present_rules(context, task, {**compiled, "agent_rules": list(carried)})
    _check_prompt(context, task, agent, compiled)
    script = hook_start("TaskHook", '[(*sys.argv, "PreToolUse")[2], "--agent", sys.argv[1], "--home", folder]')
    files = {
        "start.py": script.encode(),
        "modules": hook_modules(),
        "gate/rules.json": json.dumps(compiled).encode(),
        "empty/.keep": b"",
    }
    # Exit code 2 blocks the call in both agents; with any other failure they would run it.
    hook, tools = shlex.join([PYTHON, "-I", "-S", f"{inside_home}/{GATE}/start.py", agent]), None
    command = f"{hook} || {{ echo '{_CANNOT_START}' >&2; exit 2; }}"
    if has_tools(context, task) or (task.spec.step is not None and not task.spec.cluster):
        files["run/.keep"] = b""
        tools = TaskTools((), {"type": "command", "command": f"{hook} Stop", "timeout": int(2 * wait_s)})
    if tools and (has_tools(context, task) or can_run_code(context, task)):
        name, server, call_s = (
            (TOOLS_FILE, "TaskServer", TOOL_S)
            if has_tools(context, task)
            else (RUN_CODE_FILE, "ReviewerServer", TOOL_S + SETUP_S + COMMAND_S)
        )
        files[name] = hook_start(server, "folder", _TOOLS_ENTRY).encode()
        tools = replace(tools, server=(PYTHON, "-I", "-S", f"{inside_home}/{GATE}/{name}"), call_s=call_s)
    lessons = _take_lessons(folder, task)
    after_call = []
    if lessons.get("triggers"):
        after_call = [event for event in AFTER_CALL if event in hook_of(agent).events]
    if lessons.get(SUBAGENT_START) and hook_of(agent).can(SUBAGENT_START, "teach"):
        after_call.append(SUBAGENT_START)
    if lessons:
        files[f"gate/{TRIGGERS_FILE}"] = json.dumps(with_checksum(lessons)).encode()
    own = f"{folder}/home/{GATE}"
    python = (
        python_binds(() if task.spec.step and task.spec.step.read_only else settings.sandbox_read, f"{own}/empty")
        if context.has_mounts
        else []
    )
    return TaskGate(
        {"type": "command", "command": command, "timeout": int(2 * wait_s)},
        {f"{GATE}/{name}": data for name, data in files.items()},
        (*(Bind(own, f"{home}/{GATE}") for home in homes), *python),
        tools,
        {event: {"type": "command", "command": f"{hook} {event}", "timeout": 30} for event in after_call},
    )


def _take_lessons(folder: Path, task: Task) -> dict[str, Any]:
    """Return the lessons for a task's calls and sub-agents. Those of a job's step end its prompt."""
    if task.spec.step is not None and task.spec.agent is not None and task.spec.agent.prompt.endswith(END):
        return {SUBAGENT_START: BEGIN + task.spec.agent.prompt.rpartition(BEGIN)[2]}
    lessons = read_object(str(folder / TRIGGERS_FILE)) or {}
    # The task's folder outlives its home, and a lesson may be forgotten.
    (folder / TRIGGERS_FILE).unlink(missing_ok=True)
    return lessons


def _check_prompt(context: TaskContext, task: Task, agent: str, compiled: dict[str, Any]) -> None:
    """Refuse a prompt by which the agent would send a denied file; a task has no hook for its prompt."""
    if task.spec.agent is None or not hook_of(agent).attaches_files:
        return
    folder = context.folder_of(task.key)
    cwd = os.path.join(folder, "tree", os.fsdecode(task.spec.folder))
    gate_dir = f"{folder}/home/{GATE}/gate"
    if refusal := attachment_refusal(gate_dir, compiled, task.spec.agent.prompt, agent=agent, session="", cwd=cwd):
        raise Refused(refusal, reason="agent_config")


def has_tools(context: TaskContext, task: Task) -> bool:
    """Return whether a task's agent gets the tools: only for the owner's machines, and in a job only the writer of an
    agent's step.
    """
    agent, step = task.spec.agent, task.spec.step
    if agent is not None and agent.agent not in JOB_AGENTS:
        return False
    is_free = step is None or (agent is not None and bool(agent.caller) and not step.read_only)
    return is_free and context.settings.tools and context.is_mine(task.key.requester)


def can_run_code(context: TaskContext, task: Task) -> bool:
    """Return whether a task's agent gets the tool ``run_code``: only a reviewer of the owner's job, in a sandbox."""
    step = task.spec.step
    is_asked = step is not None and step.read_only and step.second_sandbox is not None
    return is_asked and context.has_mounts and context.settings.tools and context.is_mine(task.key.requester)


def _step_settings(context: TaskContext, task: Task, homes: list[str]) -> dict[str, object]:
    """Return the hook's settings for a job's agent: where its order to finish appears, and the only files that it may
    write if it must only read.
    """
    if (step := task.spec.step) is None:
        return {}
    letters = [
        f"{home}/{name}" for home in dict.fromkeys((*homes, *map(os.path.realpath, homes))) for name in step.letters
    ]
    reading = {"letters": letters, "can_run_code": can_run_code(context, task)} if step.read_only else {}
    return {"finish": f"{homes[-1]}/{FINISH_FILE}", **reading}


def hook_start(hook: str, arguments: str, module: str = _ENTRY) -> str:
    """Return the script that runs a class of the bundled hooks with the arguments in a Python expression."""
    return f"""\
import marshal, sys
folder = __file__.rpartition("/")[0]
with open(folder + "/modules", "rb") as file:
    modules = marshal.loads(file.read())
exec(marshal.loads(modules[{IMPORTER!r}][1]))
use(modules)
from {module} import {hook}
{hook}({arguments}).run()
"""


def with_present_rules(context: TaskContext, task: Task, compiled: Mapping[str, Any]) -> dict[str, Any]:
    """Put this machine's present lines into the compiled rules of a task or sandboxed terminal; all else stays."""
    settings, lists = context.settings, ("rules", "limits", "waivers")
    is_own = task.spec.terminal is not None or context.is_mine(task.key.requester)
    lines = task_lines(lines_for(settings, task), trusted=is_own and not task.request)
    present = compile_rules(lines)
    # Some lines are left out, but a verdict names the number that `hivemesh rule` shows.
    numbers = {line: number for number, line in enumerate(settings.rules, 1)}
    ids = {f"rule {place}": f"rule {numbers[line]}" for place, line in enumerate(lines, 1)}
    kept = {name: value for name, value in compiled.items() if name not in lists}
    new = {name: [{**rule, "id": ids[rule["id"]]} for rule in present[name]] for name in lists if name in present}
    new["rules"] += compiled.get("agent_rules", ())
    names = read_clones(settings.gate_dir).restricted_as(task.spec.project, identity_of_task(task.spec))
    return with_checksum({**kept, **new, "names": list(names), "danger": settings.danger})


def lines_for(settings: RunSettings, task: Task) -> list[str]:
    """List this machine's lines without the ``allow`` lines of another repository with the name of a task's project."""
    names, identity = (read_names(settings.gate_dir) if settings.gate_dir else {}, identity_of_task(task.spec))
    return [
        line
        for line in settings.rules
        if not is_for_another(names, parse_rule_untrusted(line).compiled("rule "), identity)
    ]


def task_lines(lines: Iterable[str], *, trusted: bool) -> list[str]:
    """Select this machine's lines for a task, which can read them.

    ``when`` lines hold secret addresses. ``allow`` and ``waive`` lines count only for a requester who may run anything
    here anyway.
    """
    actions = ("deny", "ask", "limit", "allow", "waive") if trusted else ("deny", "ask", "limit")
    return [line for line in lines if parse_rule_untrusted(line).action in actions]


def python_binds(shown: Iterable[str], empty: str) -> list[Bind]:
    """List the mounts for a Python that the sandbox does not show already; the packages installed in it stay hidden."""
    library, visible = os.path.realpath(os.path.dirname(os.__file__)), (*SYSTEM_FOLDERS, *shown)
    paths = [
        path
        for path in (PYTHON, library, *_shared_libraries())
        if not any(is_below(path, folder) for folder in visible)
    ]
    packages = f"{library}/site-packages"
    hide = library in paths and is_real_folder(packages)
    return [*(Bind(path) for path in paths), *([Bind(empty, packages)] if hide else [])]


@functools.cache
def _shared_libraries() -> tuple[str, ...]:
    """List the shared libraries and the loader of this Python, by the paths under which it looks for them."""
    try:
        listed = subprocess.run(
            ["ldd", PYTHON], stdin=subprocess.DEVNULL, capture_output=True, timeout=LDD_S, check=False
        ).stdout
    except (OSError, subprocess.TimeoutExpired):
        return ()
    paths = re.findall(r"(?:^\s*|=> )(/.*?)(?= =>| \(0x)", os.fsdecode(listed), re.MULTILINE)
    return tuple(dict.fromkeys(map(os.path.normpath, paths)))
