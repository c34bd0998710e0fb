"""Interface of an agent's part ``task``.

A task's agent gets an empty home with the files of :meth:`TaskPart.launch`, reads the prompt from standard input, and
prints JSON lines. It must load no hooks, plugins or servers from the tree.
"""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from mesh.base.names import base32

if TYPE_CHECKING:
    from pathlib import Path

    from node.base.agents.config import ConfigFormat, Installation
    from node.base.agents.credentials import Login, LoginSource
    from node.base.agents.program_run import ProgramRun
    from node.base.agents.task_events import Event
    from node.base.messages.agents import AgentSpec

Handler = Mapping[str, str | int]
"""A hook: its ``type``, its shell ``command``, and its ``timeout`` in seconds."""
TOOL_S = 300
"""Time that Codex waits for a call of HiveMesh's tools in a task."""
_PREFIX = re.compile(r"sk-[a-z]{2,8}-([a-z]{2,8}[0-9]{2}-)?")
"""Prefix of an API key, by which agents recognise its type."""


@dataclass(frozen=True, slots=True)
class TaskTools:
    """HiveMesh's tools in a task.

    Attributes:
        server: Command of their MCP server; empty if there is only the hook.
        stop: Hook at the end of a turn, which brings mail and the objections to a job's reports.
        call_s: Time that Codex waits for a call.
    """

    server: tuple[str, ...]
    stop: Mapping[str, str | int]
    call_s: int = TOOL_S


@dataclass(frozen=True, slots=True)
class Launch:
    """The facts about one start of an agent. Paths are those that the agent sees.

    Attributes:
        spec: Its task.
        login: Its credentials, perhaps with placeholders and the address of the credential proxy.
        installed: The configuration from home.
        gate: Hook before every tool call.
        start: Folder in which it starts.
        home: Its home folder.
        sandboxed: It runs in a sandbox of HiveMesh; otherwise its own sandbox is used if it has one.
        environ: Environment of the task.
        resume: Id of the conversation to continue, which is in the home already; empty starts a new one.
        tools: None if the task has none.
        after_call: Further hooks, by event.
        wait_s: Time to wait for the answer to a permission request.
        trees: Further folders that it may use without asking.
        given: Folders with the files from outside the tree that the person has sent along.
        writable: Folders that its own sandbox must let it write.
        unprompted: It does a job's step, and needs no permission for its usual tools.
    """

    spec: AgentSpec
    login: Login
    installed: Installation
    gate: Handler
    start: str
    home: str
    sandboxed: bool = True
    environ: Mapping[str, str] = field(default_factory=dict)
    resume: str = ""
    tools: TaskTools | None = None
    after_call: Mapping[str, Handler] = field(default_factory=dict)
    wait_s: float = 60
    trees: Sequence[str] = ()
    given: Sequence[str] = ()
    writable: Sequence[str] = ()
    unprompted: bool = False

    @property
    def hooks(self) -> dict[str, Handler]:
        """All hooks, by event."""
        return {"PreToolUse": self.gate, **({"Stop": self.tools.stop} if self.tools else {}), **self.after_call}


@dataclass(frozen=True, slots=True)
class Command:
    """The way to start an agent.

    Attributes:
        arguments: Words after its program. They contain neither the prompt nor secrets.
        files: Contents by path relative to its home.
        environ: Further variables. Set those that move its folders, or a task's own could hide the gate from it.
    """

    arguments: Sequence[str]
    files: Mapping[str, bytes] = field(default_factory=dict)
    environ: Mapping[str, str] = field(default_factory=dict)


class TaskPart(ABC):
    """Runs the agent as a delegated task."""

    keys: tuple[tuple[str, str], ...]
    """Variables of the node that may hold an API key, best first; each with the variable that gives it to the agent."""
    address: str
    """Variable that names another API server."""
    server: str = ""
    """Address of the default API server."""
    domains: tuple[str, ...] = ()
    """Domains of its maker's models."""
    login_file: str = ""
    """Name of the login file in the agent's folder; empty if tasks take only keys."""
    enter: str = ""
    """Command that logs the user in."""
    leave: str = ""
    """Command that logs the user out."""
    renew: tuple[str, ...] = ()
    """Arguments for a run that only renews an expired login."""
    keeps_budget: bool = False
    """It reports its cost while it works, so that a budget can be enforced."""
    asks_permissions: bool = False
    """It asks for permissions in a task, and takes ``--allow``."""
    usage_in_transcripts: bool = False
    """Its output lacks the model or the tokens of a reply, so the cost is read by its part ``sessions``."""
    reports_totals: bool = False
    """Its last event counts the whole conversation, and not only this run."""
    takes_effort: bool = True
    """It has an option for ``--effort``."""
    needs_sandbox: bool = True
    """In a task it neither asks for permissions nor has a sandbox of its own."""
    routes: tuple[str, ...] = ()
    """Regular expressions for further paths that the credential proxy lets it post to; each reply must state usage."""
    oldest_major: int = 0
    """If not 0, a program whose ``--version`` begins with a lower number, or has none, is refused."""
    may_skip_gate: bool = False
    """An untested version could skip the gate's hook without a word, so :meth:`runs_gate` must confirm it."""
    unsafe_files: tuple[str, ...] = ()
    """Files of a project that it cannot be kept from loading, and by which it would run the tree's code."""
    conversation: str
    """Pattern of a conversation's file below the agent's folder; ``{session}`` stands for its id or, as
    ``{session:.8}``, for the id's start.
    """
    restored: str
    """Path below that folder to which the file is copied for a follow-up."""
    companions: tuple[str, ...] = ()
    """Endings that are added to its name for further files of the conversation, such as SQLite's ``-wal``."""
    own_files: tuple[str, ...] = ()
    """Patterns of its state outside that folder, below ``home/`` and ``tmp/``, which is nobody's work."""

    @abstractmethod
    def login(self, source: LoginSource) -> Login:
        """Find the credentials of this machine's user, or the reason why a task can have none.

        Raises:
            UnusableSettings: The agent's settings choose a provider that a task cannot use, or cannot be read.
        """

    @abstractmethod
    def launch(self, launch: Launch) -> Command:
        """Build the arguments and files for a run without a terminal; may raise Refused."""

    @abstractmethod
    def reader(self) -> Callable[[Any], list[Event]]:
        """Return the function that converts the lines of one run; a KeyError or TypeError skips a line."""

    @abstractmethod
    def config(self) -> ConfigFormat:
        """Return the functions that carry the person's instructions and settings, and name those that stay behind."""

    def environment(self, temporary: str) -> dict[str, str]:
        """Return the variables that turn off its telemetry and updates, given the folder for temporary files."""
        return {}

    async def runs_gate(self, program: str, environ: Mapping[str, str]) -> bool:
        """Ask an untested version whether it would run the gate's hook; raises Refused if it does not say."""
        return True

    def model_domains(self, login: Login) -> tuple[str, ...]:
        """List the domains that it needs with some credentials. An own address is behind the credential proxy."""
        return self.domains

    def secrets(self, login: Login) -> tuple[str, ...]:
        """List the secrets in some credentials."""
        return tuple(value for name, value in login.env.items() if name != self.address)

    def works_with_placeholders(self, login: Login) -> bool:
        """Return whether some credentials can stay in the credential proxy, as other people's tasks require."""
        return True

    def with_placeholders(self, login: Login, entropy: Callable[[int], bytes]) -> tuple[Login, str, dict[str, str]]:
        """Replace all secrets by placeholders; also returns the API server's address and the secrets by placeholder."""
        keys = {(_PREFIX.match(secret) or [""])[0] + base32(entropy(16)): secret for secret in self.secrets(login)}
        file, env = login.file.decode(), dict(login.env)
        for placeholder, secret in keys.items():
            file = file.replace(json.dumps(secret), json.dumps(placeholder))
            env = {name: placeholder if value == secret else value for name, value in env.items()}
        address = env.pop(self.address, self.server)
        return replace(login, file=file.encode(), env=env), address, keys


class JobPart(TaskPart):
    """The part ``task`` of an agent whose record has ``works_in_jobs``."""

    reports_totals = True
    needs_sandbox = False
    review_models: tuple[str, str]
    """Models for a reviewer that has the author's agent; the first that is not the author's is taken."""
    model_names: str = ""
    """Regular expression for the start of its models' names, by which a step's model chooses the agent."""

    @abstractmethod
    async def list_models(self, program: str, environ: Mapping[str, str], folder: Path) -> bytes:
        """Ask the agent for its models, without a request to one; returns JSON lines."""

    @abstractmethod
    async def without_tools(self, program: ProgramRun, login: Login, folder: Path) -> tuple[Sequence[str], str] | None:
        """Prepare a run that can only answer. Returns its arguments and, if known, its model; None without a login."""

    def replaces_keys(self, login: Login) -> bool:
        """Return whether such a run must not see the API keys of the node's environment."""
        return bool(login.file)

    @abstractmethod
    def provider_name(self, environ: Mapping[str, str]) -> str:
        """Name the company or server that such a run sends its prompt to, for a person."""

    def variables_in_settings(self, folder: Path) -> Mapping[str, str]:
        """Read the variables that the user's settings give such a run."""
        return {}
