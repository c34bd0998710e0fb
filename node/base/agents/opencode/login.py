"""Finds the one provider, with its API key, that opencode uses in a task.

The user's database and ``auth.json`` hold all logins, so neither is copied.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from mesh.base.errors import MeshError
from node.base.agents.credentials import (
    Login,
    LoginSource,
    UnusableSettings,
    merged_settings,
    read_json_settings,
    read_login_file,
)
from node.base.agents.parts.plugin import at, parse_json, parse_settings
from node.base.agents.transcript import mapping

KEY, ADDRESS = "OPENCODE_PROVIDER_KEY", "OPENCODE_PROVIDER_URL"
"""Variables to which the task's settings refer."""
SETTINGS_FILES = ("config.json", "opencode.json", "opencode.jsonc")
USUAL_KEYS = {
    "opencode": "OPENCODE_API_KEY",
    "anthropic": "ANTHROPIC_API_KEY",
    "openai": "OPENAI_API_KEY",
    "google": "GOOGLE_GENERATIVE_AI_API_KEY",
    "openrouter": "OPENROUTER_API_KEY",
}
_FORMS = {"provider": "options", "providers": "settings"}
"""Key of the providers and of their options, in the forms of versions 1 and 2; version 2 reads both."""
_OF_MODEL = ("id", "modelID", "name", "limit", "cost", "capabilities", "reasoning", "tool_call", "modalities")
_MODEL_LIST = ("OPENCODE_DISABLE_MODELS_FETCH", "OPENCODE_DISABLE_FREE_MODELS")
_READ_MS_MAX = 500


def find_login(source: LoginSource) -> Login:
    """Take the provider of the model in the user's settings, or else the first one that has a key or an address.

    Raises:
        UnusableSettings: The settings cannot be read, or name an address that a task cannot have.
    """
    usual = os.path.join(source.environ.get("XDG_CONFIG_HOME") or f"{source.home}/.config", "opencode")
    folder = source.environ.get("OPENCODE_CONFIG_DIR") or usual
    config = _read_config(dict.fromkeys((usual, folder)), source.environ)
    model = _required(config.get("model"), "model", source, folder)
    stored = _stored_keys(source.folder)
    described = {name: form for form in _FORMS for name in mapping(config.get(form))}
    chosen = model.partition("/")[0]
    for name in [chosen] if chosen else [*described, *stored, *USUAL_KEYS]:
        form = described.get(name, "provider")
        entry = mapping(at(config, form, name))
        key = _expanded(at(entry, _FORMS[form], "apiKey"), source, folder)
        address = _required(at(entry, _FORMS[form], "baseURL") or entry.get("api"), "address", source, folder)
        of_model = at(entry, "models", model.partition("/")[2])
        if at(of_model, _FORMS[form], "baseURL") or at(of_model, "provider", "api"):
            raise UnusableSettings(
                "its settings give the model an address of its own, which tasks cannot use",
                "make that the baseURL of its provider",
            )
        variable = str(at(entry, "env", 0) or USUAL_KEYS.get(name, f"{name.upper()}_API_KEY"))
        key = key or stored.get(name) or source.environ.get(variable, "")
        if env := {one: value for one, value in ((KEY, key), (ADDRESS, address)) if value}:
            options = {
                option: f"{{env:{one}}}" for option, one in (("apiKey", KEY), ("baseURL", ADDRESS)) if one in env
            }
            provider = {**_without_secrets(entry), _FORMS[form]: options}
            variables = {one: source.environ[one] for one in _MODEL_LIST if one in source.environ}
            settings = {"name": name, "config": {form: {name: provider}}, "variables": variables}
            return Login(env=env, model=model, settings=settings)
    whose = f" of the provider {chosen[:40]}" if chosen else ""
    return Login(why_not=f"tasks need an API key{whose}; store one there with `opencode auth login`")


def _read_config(folders: Iterable[str], environ: Mapping[str, str]) -> dict[str, Any]:
    paths = [os.path.join(folder, name) for folder in folders for name in SETTINGS_FILES]
    if environ.get("OPENCODE_CONFIG"):
        paths.append(environ["OPENCODE_CONFIG"])
    config: dict[str, Any] = {}
    for path in paths:
        config = merged_settings(config, read_json_settings(path, parse_settings))
    inline = parse_settings(os.fsencode(environ.get("OPENCODE_CONFIG_CONTENT") or "{}"))
    if not isinstance(inline, dict):
        raise UnusableSettings("OPENCODE_CONFIG_CONTENT is not a valid JSON object", "fix that variable")
    return merged_settings(config, inline)


def _required(value: object, what: str, source: LoginSource, folder: str) -> str:
    """Expand a value that chooses the provider; without it, opencode would take its default."""
    expanded = _expanded(value, source, folder)
    if isinstance(value, str) and value and not expanded:
        raise UnusableSettings(
            f"its settings take the {what} from a variable or a file that its node lacks",
            f"write the {what} into opencode.json there, or start its node with that variable",
        )
    return expanded


def _without_secrets(entry: dict[str, Any]) -> dict[str, Any]:
    """Select the package and the models of a provider; headers and options may hold further keys."""
    models = {
        name: {key: value for key, value in mapping(one).items() if key in _OF_MODEL}
        for name, one in mapping(entry.get("models")).items()
    }
    return {**{key: entry[key] for key in ("npm", "package", "name") if key in entry}, "models": models}


def _expanded(value: object, source: LoginSource, folder: str) -> str:
    """Fill in ``{env:NAME}`` and ``{file:PATH}``, as opencode does."""

    def content(found: re.Match[str]) -> str:
        if found[1] == "env":
            return source.environ.get(found[2], "")
        path = source.home + found[2][1:] if found[2].startswith("~/") else found[2]
        return read_login_file(folder, path).decode(errors="replace").strip()

    return re.sub(r"\{(env|file):([^{}\0]+)\}", content, value) if isinstance(value, str) else ""


def _stored_keys(folder: str) -> dict[str, str]:
    """Read the API keys of ``opencode auth login`` by provider; logins that must be renewed are left out."""
    from mesh.base.readonly_db import WholeFile

    entries = mapping(parse_json(read_login_file(folder, "auth.json")))
    if (database := Path(folder, "opencode.db")).is_file():
        query = "SELECT integration_id, CAST(value AS BLOB) FROM credential ORDER BY active, time_updated LIMIT 100"
        with suppress(MeshError), closing(WholeFile(database, changing=True)) as file:
            rows = file.read(lambda db: list(db.execute(query)), time_ms_max=_READ_MS_MAX)
            entries = entries | {str(name): parse_json(value) for name, value in rows}
    return {
        name: key
        for name, one in entries.items()
        if at(one, "type") in ("api", "key") and isinstance(key := at(one, "key"), str)
    }
