"""Asks Codex for its models, or one question without tools; for that it gets a home with only login and provider."""

from __future__ import annotations

import json
import os
import re
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import tomlkit
import trio

from mesh.base.errors import Unreachable
from node.base.agents.codex.login import ADDRESS, LOGIN_FILE, task_login
from node.base.agents.codex.server import ask_new_server
from node.base.agents.config import listed
from node.base.agents.credentials import Login, read_login_file
from node.base.agents.parts.plugin import at
from node.base.agents.program_run import NO_TOOLS, ProgramRun
from node.base.system.toml import parse_toml_untrusted

_OPTIONS = ("exec", "--json", "--ephemeral", "--skip-git-repo-check", "--sandbox", "read-only", "-")
_PROVIDER_KEYS = ("model", "model_provider", "model_providers", "openai_base_url", "chatgpt_base_url")
_SETTINGS = {
    "approval_policy": "never",
    "web_search": "disabled",
    "project_root_markers": [],
    "project_doc_max_bytes": 0,
    "analytics": {"enabled": False},
    "agents": {"enabled": False},
    "skills": {"include_instructions": False, "bundled": {"enabled": False}},
    "tools": {"experimental_request_user_input": {"enabled": False}, "update_plan": {"enabled": False}},
}
_MODEL: dict[str, object] = {
    **dict.fromkeys(("tool_mode", "multi_agent_version", "apply_patch_tool_type", "model_messages")),
    "experimental_supported_tools": [],
    "supports_search_tool": False,
    "base_instructions": NO_TOOLS,
}
"""Replaces fields in Codex's list of models, which bring tools that no setting turns off."""


async def without_tools(program: ProgramRun, login: Login, folder: Path) -> tuple[Sequence[str], str] | None:
    """Write Codex's home; returns its options and its model."""
    home = trio.Path(program.folder)
    # Without an exec server it has no access to commands and files, whichever tools a later version adds.
    program.env |= {"HOME": str(home), "CODEX_HOME": str(home), "CODEX_EXEC_SERVER_URL": "none"}
    try:
        if login.remedy:  # This run keeps the user's provider, so it can use a login that tasks cannot.
            stored = await trio.to_thread.run_sync(read_login_file, str(folder), LOGIN_FILE)
            login_file, why_not = task_login(stored, time.time_ns() // 1_000_000)
            login = Login(login_file, why_not=why_not)
        if (provider := await _provider(folder, login)) is None:
            return None
        config = provider | _SETTINGS
        if login.file:
            await (home / LOGIN_FILE).write_bytes(login.file)
        await program.run("features", "list")
        # Most features bring tools, and each version has new ones.
        features = re.findall(r"^(\w+) .* true$", program.output.decode(), re.M)
        config["features"] = dict.fromkeys(features, False)
        await (home / "config.toml").write_text(tomlkit.dumps(config), "utf-8")
        await program.run("debug", "models")
        models = [one | _MODEL for one in json.loads(program.output)["models"]]
        default = min(models, key=lambda one: (one["visibility"] != "list", one["priority"]))["slug"]
    except (ValueError, KeyError, TypeError, AttributeError):
        features = []
    if not features:
        raise Unreachable("Codex's tools cannot be turned off", hint="check its config.toml, and update Codex")
    config = {"model": default, "model_catalog_json": str(home / "models.json")} | config
    await (home / "models.json").write_text(json.dumps({"models": models}))
    await (home / "config.toml").write_text(tomlkit.dumps(config), "utf-8")
    return _OPTIONS, str(config["model"])


async def _provider(folder: Path, login: Login) -> dict[str, Any] | None:
    """Read the user's settings that choose model and provider; None if that provider lacks its login."""
    path = trio.Path(folder, "config.toml")
    own = parse_toml_untrusted(await path.read_text("utf-8")) if await path.exists() else {}
    own |= own.get("profiles", {}).get(own.get("profile"), {})
    name = own.get("model_provider", "openai")
    provider = own.get("model_providers", {}).get(name, {})
    if login.why_not and (name == "openai" or provider.get("requires_openai_auth")):
        return None
    if address := login.env.get(ADDRESS):
        own["openai_base_url"] = address
    return {key: own[key] for key in _PROVIDER_KEYS if key in own}


async def trusts_hook(program: str, environ: Mapping[str, str], setting: str) -> bool:
    """Ask an app server whether it would run the one hook of a setting; raises Refused."""
    with tempfile.TemporaryDirectory() as empty:
        on_path = {**environ, "PATH": f"{os.path.dirname(program)}:{environ.get('PATH', '')}"}
        options = ("-c", "features.hooks=true", "-c", setting)
        answer = await ask_new_server(Path(empty), on_path, "hooks/list", {"cwds": [empty]}, program, options)
    hooks = listed(at(answer, "data", 0, "hooks"))
    return any(at(hook, "command") == "true" and at(hook, "trustStatus") == "trusted" for hook in hooks)


async def list_models(program: str, environ: Mapping[str, str], folder: Path) -> bytes:
    """Return the reply of an app server to ``model/list``."""
    with tempfile.TemporaryDirectory() as empty:
        on_path = {**environ, "PATH": f"{os.path.dirname(program)}:{environ.get('PATH', '')}"}
        return json.dumps(
            await ask_new_server(
                folder if await trio.Path(folder).is_dir() else Path(empty), on_path, "model/list", {}, program
            )
        ).encode()
