"""The agents of tasks and terminals, where they are installed, and HiveMesh's folders in their homes."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass

from node.base.agents.parts.task import JobPart, TaskPart
from node.base.agents.parts.terminal import TerminalPart
from node.base.agents.registry import all_agents, get_agent, names_with
from node.base.system.process_table import ProcessTable

CLAUDE, CODEX = "claude", "codex"
AGENTS = (CLAUDE, CODEX)

TASK_AGENTS = names_with("task")
TERMINAL_AGENTS = names_with("terminal")
JOB_AGENTS = tuple(agent.name for agent in all_agents() if agent.works_in_jobs)

GATE = ".hivemesh-gate"
"""Folder in the task's home with the gate's hook and rules."""
QUESTIONS = "asks"
"""Folder in the task's home for the agent's questions and the answers to them."""
ASKED, ANSWERED = ".asked", ".answered"
HOOK = f"""\
# Writes the agent's permission request to a file that the node reads, and waits for the answer beside it. It prints a decision in every case, as nothing else does.
no() {{
  printf '%s' '{{"hookSpecificOutput":{{"hookEventName":"PermissionRequest","decision":{{"behavior":"deny","message":"nobody could be asked"}}}}}}'
  exit 0
}}
mkdir -p "$HOME/{QUESTIONS}" && cd "$HOME/{QUESTIONS}" || no
name=$$-$(date +%s) left=$(($1 * 5))
cat >"$name" && mv "$name" "$name{ASKED}" || no
while [ ! -e "$name{ANSWERED}" ]; do
  [ "$left" -gt 0 ] || no
  left=$((left - 1))
  sleep 0.2
done
cat "$name{ANSWERED}" || no
rm -f "$name{ASKED}" "$name{ANSWERED}"
"""  # noqa: E501

PLACES = (
    ".local/bin",
    ".claude/local/node_modules/.bin",
    ".npm-global/bin",
    ".bun/bin",
    "node_modules/.bin",
    "/usr/local/bin",
    "/opt/homebrew/bin",
    "/home/linuxbrew/.linuxbrew/bin",
)
"""Folders besides PATH where installers put agents; a node started at login often has a shorter PATH than a shell."""


@dataclass(frozen=True, slots=True)
class Agent:
    """Properties of one coding agent.

    Attributes:
        title: Its product name.
        folder: Folder of its files, relative to the home folder.
        folder_variable: Environment variable that sets another folder.
        login: Name of the login file in that folder.
        keys: Variables in the node's environment that may contain an API key, in order of preference; each with the
            variable that passes the key to the agent.
        address: Environment variable that sets another API server.
        server: Address of the default API server.
        install: Command that installs the agent.
        enter: Command that logs the user in.
        leave: Command that logs the user out.
        renew: Arguments for a run that only renews an expired login.
    """

    title: str
    folder: str
    folder_variable: str
    login: str
    keys: tuple[tuple[str, str], ...]
    address: str
    server: str
    install: str
    enter: str
    leave: str
    renew: tuple[str, ...]


KNOWN: Mapping[str, Agent] = {
    CLAUDE: Agent(
        "Claude Code",
        ".claude",
        "CLAUDE_CONFIG_DIR",
        ".credentials.json",
        (
            ("CLAUDE_CODE_OAUTH_TOKEN", "CLAUDE_CODE_OAUTH_TOKEN"),
            ("ANTHROPIC_AUTH_TOKEN", "ANTHROPIC_AUTH_TOKEN"),
            ("ANTHROPIC_API_KEY", "ANTHROPIC_API_KEY"),
        ),
        "ANTHROPIC_BASE_URL",
        "https://api.anthropic.com",
        "npm install -g @anthropic-ai/claude-code",
        "claude",
        "claude auth logout",
        ("auth", "status"),
    ),
    CODEX: Agent(
        "Codex",
        ".codex",
        "CODEX_HOME",
        "auth.json",
        (("CODEX_API_KEY", "CODEX_API_KEY"), ("OPENAI_API_KEY", "CODEX_API_KEY")),
        "OPENAI_BASE_URL",
        "https://api.openai.com/v1",
        "npm install -g @openai/codex",
        "codex login",
        "codex logout",
        ("mcp", "list"),
    ),
}


def task_part(agent: str) -> TaskPart:
    """Return the part ``task`` of one of TASK_AGENTS."""
    part = get_agent(agent).task
    assert part is not None, "the caller has checked the name"
    return part


def job_part(agent: str) -> JobPart:
    """Return the part ``task`` of one of JOB_AGENTS."""
    part = task_part(agent)
    assert isinstance(part, JobPart), "the caller has checked the name"
    return part


def terminal_part(agent: str) -> TerminalPart:
    """Return the part ``terminal`` of one of TERMINAL_AGENTS."""
    part = get_agent(agent).terminal
    assert part is not None, "the caller has checked the name"
    return part


def agent_of_process(table: ProcessTable, pid: int) -> str:
    """Return the one of TERMINAL_AGENTS whose program a process runs, also as a script of Node.js; else nothing."""
    name = table.name(pid)
    if name.startswith(("node", "MainThread")):
        name = next((os.path.basename(word) for word in table.command(pid)[0][1:] if not word.startswith("-")), "")
    return next((one for one in TERMINAL_AGENTS if re.match(rf"\.?{get_agent(one).program}\b", name)), "")


def keeps_budget(agent: str) -> bool:
    """Return whether a budget can be enforced for an agent, which may be unknown."""
    return agent in TASK_AGENTS and task_part(agent).keeps_budget
