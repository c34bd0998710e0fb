"""Asks the user's own Claude Code or Codex one question, without tools.

The prompt may quote anything that a session has read, so the agent must be able to do nothing but answer. Claude Code
has options for that, and runs with the user's own files. Codex has none: it gets a home with only login and provider.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import tempfile
import tomllib
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import tomlkit
import trio

from mesh.base.errors import Refused, Unreachable
from node.base.agents.catalog import CLAUDE, CODEX, KNOWN, environment_of
from node.base.agents.credentials import LOGIN_BYTES_MAX, Login, claude_settings
from node.base.agents.event_stream import AgentFinished, AgentText, Event, EventParser
from node.base.features import Node
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import KIND_AGENT, TaskSpec
from node.base.system.disk import read_start
from node.hooks.provider import provider_hash
from node.sessions.processes.process_scan import ASK_PREFIX
from node.tasks.agent.logins import login_folder, logins_of, with_login
from node.tasks.agent.setup import lack_of, login_here, program_of, renew_login_of
from node.tasks.feature import TASKS
from node.tasks.state.context import TaskContext

ANSWER_S = 300
"""Time in which the agent must answer; then it is killed."""
OUTPUT_BYTES_MAX = 8 << 20
"""Bytes that the agent may print, which Codex's list of models must fit into; with more it is killed."""
_INSTRUCTIONS = "Answer the user's message. You have no tools."
_CLAUDE_OPTIONS = (
    *("-p", "--output-format", "stream-json", "--verbose", "--no-session-persistence"),
    *("--safe-mode", "--setting-sources", "user", "--tools", "", "--strict-mcp-config", "--disable-slash-commands"),
    *("--permission-mode", "dontAsk", "--system-prompt", _INSTRUCTIONS, "--max-turns", "1", "--max-budget-usd", "1"),
)
_CLAUDE_VARIABLES = {
    "CLAUDE_CODE_DISABLE_ATTACHMENTS": "1",  # Else `@PATH` in the prompt sends that file, even without tools.
    "CLAUDE_CODE_DISABLE_ADVISOR_TOOL": "1",
    "CLAUDE_CODE_MAX_OUTPUT_TOKENS": "16000",
}
_CODEX_OPTIONS = ("exec", "--json", "--ephemeral", "--skip-git-repo-check", "--sandbox", "read-only", "-")
_CODEX_PROVIDER_KEYS = ("model", "model_provider", "model_providers", "openai_base_url", "chatgpt_base_url")
_CODEX_SETTINGS = {
    "approval_policy": "never",
    "web_search": "disabled",
    "project_root_markers": [],
    "project_doc_max_bytes": 0,
    "analytics": {"enabled": False},
    "agents": {"enabled": False},
    "skills": {"include_instructions": False, "bundled": {"enabled": False}},
    "tools": {"experimental_request_user_input": {"enabled": False}, "update_plan": {"enabled": False}},
}
_CODEX_MODEL: dict[str, object] = {
    **dict.fromkeys(("tool_mode", "multi_agent_version", "apply_patch_tool_type", "model_messages")),
    "experimental_supported_tools": [],
    "supports_search_tool": False,
    "base_instructions": _INSTRUCTIONS,
}
"""Replaces fields in Codex's list of models, which bring tools that no setting turns off."""


@dataclass(slots=True)
class _Program:
    """An agent's program with its environment; ``output`` is that of its last run, also of a cancelled one."""

    words: tuple[str, ...]
    folder: Path
    env: dict[str, str] = field(repr=False)
    output: bytes = field(default=b"", repr=False)

    async def run(self, *options: str, stdin: str = "") -> int:
        """Run it in an empty folder and return its exit code; none of its processes stays."""
        self.output = b""
        with tempfile.TemporaryFile(dir=self.folder) as given:
            given.write(stdin.encode(errors="replace"))
            given.seek(0)
            process = await trio.lowlevel.open_process(
                [*self.words, *options],
                stdin=given,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                cwd=tempfile.mkdtemp(dir=self.folder),
                env=self.env,
                start_new_session=True,
            )
        assert process.stdout is not None
        try:
            async for data in process.stdout:
                self.output += data
                if len(self.output) > OUTPUT_BYTES_MAX:
                    raise Unreachable("the agent printed too much and was stopped", hint="hivemesh doctor")
            return await process.wait()
        finally:
            with suppress(OSError):
                os.killpg(process.pid, signal.SIGKILL)
            with trio.CancelScope(shield=True):
                await process.stdout.aclose()
                await process.wait()


def providers_here(context: TaskContext, agent: str) -> dict[str, TaskContext]:
    """Return the contexts in which an agent can be asked here, by the hash of their login and provider. Blocks."""
    variable, contexts = KNOWN[agent].folder_variable, [context]
    for name, folder in logins_of(context, agent):
        contexts.append(replace(context, environment={**context.environment, variable: str(folder)}))
        with suppress(Refused):  # Several folders have that name.
            contexts.append(with_login(context, agent, name))
    # The token for tasks may be that of another account.
    without_token = replace(context.settings, token_file="")
    found: dict[str, TaskContext] = {}
    for one in (replace(one, read_settings=lambda: without_token) for one in contexts):
        env = _variables(one, agent, login_here(one, agent))
        if agent == CLAUDE:
            settings = read_start(str(login_folder(one, agent, "") / "settings.json"), LOGIN_BYTES_MAX)
            env |= claude_settings(settings or b"")[0]
        if provider := provider_hash(agent, env):
            found.setdefault(provider, one)
    return found


def _variables(context: TaskContext, agent: str, login: Login) -> dict[str, str]:
    # As in tasks, a subscription comes before a key in the environment.
    unused = dict(KNOWN[agent].keys) if login.file or (agent == CLAUDE and login.env) else {}
    return {**{name: value for name, value in context.environment.items() if name not in unused}, **login.env}


async def ask_agent(node: Node, agent: str, project: str, prompt: str, provider: str | None = None) -> str:
    """Run an agent once and return its final text. The use that it has reported counts for the project, also after a
    failure or a cancellation. ``provider`` is a key of :func:`providers_here`; without it the default login is used.

    Raises:
        Refused: A hold, limit or quota applies, or the agent is missing or logged out; no model was asked.
        Unreachable: The agent failed, or did not answer in time.
        StorageFull, Damaged, OurFault: Its use could not be counted.
    """
    context = node.get(TASKS).context
    if provider is not None:
        providers = await trio.to_thread.run_sync(providers_here, context, agent)
        if provider not in providers:
            raise Refused("the login of these sessions has changed", reason="no_login")
        context = providers[provider]
    spec = TaskSpec(KIND_AGENT, (), project, None, None, ANSWER_S, agent=AgentSpec(agent, prompt))
    if wait := context.wait_of_planned(spec, context.me):
        hint = "hivemesh spend" if wait.reason == "limit" else "hivemesh status"
        raise Refused(f"no agent starts now: {wait.detail}", reason=wait.reason, hint=hint)
    await renew_login_of(context, agent, "")
    if (found := program_of(context, agent)) is None or agent not in KNOWN:
        raise _unavailable(context, agent)
    known, login = KNOWN[agent], login_here(context, agent)
    hint = f"check that `{agent}` answers in a terminal"
    try:
        # After a crash the next start deletes this folder, which may hold a login.
        with tempfile.TemporaryDirectory(prefix=ASK_PREFIX, dir=context.folder) as folder, trio.fail_after(ANSWER_S):
            env = {**_variables(context, agent, login), **environment_of(agent, folder)}
            program = _Program(found.words, Path(folder), env)
            options, model = await (_prepare_claude if agent == CLAUDE else _prepare_codex)(context, program, login)
            try:
                await program.run(*options, stdin=prompt)
            finally:
                events = EventParser(agent).take_untrusted(program.output)
                assert context.brakes.book_run is not None, "no agent starts before the ledger is open"
                with trio.CancelScope(shield=True):
                    await context.brakes.book_run(project, model, events)
    except trio.TooSlowError:
        raise Unreachable(f"{known.title} did not answer within {ANSWER_S} s", hint=hint) from None
    except OSError as error:
        raise Unreachable(f"{known.title} cannot start: {error.strerror}", hint=hint) from error
    return _final_text(events, known.title, hint)


def _final_text(events: list[Event], title: str, hint: str) -> str:
    end = next((one for one in reversed(events) if isinstance(one, AgentFinished)), None)
    if end is None or end.error:
        # Only the status is passed on, because a provider's error may quote the key or the prompt.
        status = re.search(r"(?:status|Error):? ([45]\d\d)\b", end.error) if end else None
        raise Unreachable(f"{title} gave no answer{f' (HTTP {status[1]})' if status else ''}", hint=hint)
    return end.text or next((one.text for one in reversed(events) if isinstance(one, AgentText)), "")


def _unavailable(context: TaskContext, agent: str) -> Refused:
    reason, sentence = lack_of(context, agent) or ("no_agent", f"{agent} cannot start; try again")
    message, _, hint = sentence.partition("; ")
    return Refused(message, reason=reason, hint=hint)


async def _prepare_claude(context: TaskContext, program: _Program, login: Login) -> tuple[tuple[str, ...], str]:
    """Return Claude Code's options, and no model, since its output names it."""
    # It can use logins that tasks cannot: the keychain, a key helper, a cloud provider.
    if login.why_not and await program.run("auth", "status"):
        raise _unavailable(context, CLAUDE)
    # Variables in the user's settings would replace those of the environment.
    return (*_CLAUDE_OPTIONS, "--settings", json.dumps({"env": _CLAUDE_VARIABLES})), ""


async def _prepare_codex(context: TaskContext, program: _Program, login: Login) -> tuple[tuple[str, ...], str]:
    """Write Codex's home; returns its options and its model."""
    home = trio.Path(program.folder)
    # Without an exec server it has no access to commands and files, whichever tools a later version adds.
    program.env |= {"HOME": str(home), "CODEX_HOME": str(home), "CODEX_EXEC_SERVER_URL": "none"}
    try:
        config = await _codex_provider(context, login) | _CODEX_SETTINGS
        if login.file:
            await (home / KNOWN[CODEX].login).write_bytes(login.file)
        await program.run("features", "list")
        # Most features bring tools, and each version has new ones.
        features = re.findall(r"^(\w+) .* true$", program.output.decode(), re.M)
        config["features"] = dict.fromkeys(features, False)
        await (home / "config.toml").write_text(tomlkit.dumps(config), "utf-8")
        await program.run("debug", "models")
        models = [one | _CODEX_MODEL for one in json.loads(program.output)["models"]]
        default = min(models, key=lambda one: (one["visibility"] != "list", one["priority"]))["slug"]
    except (ValueError, KeyError, TypeError, AttributeError):
        features = []
    if not features:
        raise Unreachable("Codex's tools cannot be turned off", hint="check its config.toml, and update Codex")
    config = {"model": default, "model_catalog_json": str(home / "models.json")} | config
    await (home / "models.json").write_text(json.dumps({"models": models}))
    await (home / "config.toml").write_text(tomlkit.dumps(config), "utf-8")
    return _CODEX_OPTIONS, str(config["model"])


async def _codex_provider(context: TaskContext, login: Login) -> dict[str, Any]:
    """Read the user's settings that choose model and provider; raises Refused if that provider lacks its login."""
    path = trio.Path(login_folder(context, CODEX, ""), "config.toml")
    own = tomllib.loads(await path.read_text("utf-8")) if await path.exists() else {}
    own |= own.get("profiles", {}).get(own.get("profile"), {})
    name = own.get("model_provider", "openai")
    provider = own.get("model_providers", {}).get(name, {})
    if login.why_not and (name == "openai" or provider.get("requires_openai_auth")):
        raise _unavailable(context, CODEX)
    if address := login.env.get(KNOWN[CODEX].address):
        own["openai_base_url"] = address
    return {key: own[key] for key in _CODEX_PROVIDER_KEYS if key in own}
