"""Handlers of ``job models``; the installed agents are asked for theirs, without a request to a model.

Claude Code lists its models in its reply to the control request ``initialize``, Codex's app server on ``model/list``.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import trio

from mesh.base.errors import Refused, Unreachable, Usage
from node.base.agents.catalog import JOB_AGENTS, job_part
from node.base.agents.roles import ROLES, check_field, role_of, split_key
from node.base.config.file import read_version, write_keys
from node.base.features import Node
from node.base.git.repository import Repository
from node.base.operations.call import Call
from node.jobs.plan.profile import ModelRow
from node.jobs.plan.profile_keys import model_rows, model_text
from node.jobs.profile.profiles import Profiles
from node.tasks.agent.setup import find_executable

_PATH_BYTES_MAX = 4_096

ANSWER_S = 20.0
"""Time in which an agent must list its models; else only its default is offered."""
REPLY_BYTES_MAX = 4 << 20
"""Bytes that are read of an agent's list of models; with more it counts as none."""
MODELS_MAX = 64
"""Models of one agent that are offered; further ones can be typed."""
_EFFORTS_MAX = 12

Choices = dict[str, list[str]]
"""The efforts of each ``AGENT:MODEL``."""


def _fields(row: ModelRow) -> dict[str, str | None]:
    return {"model": model_text(row.choice), "effort": row.choice.effort or None, "fallback": model_text(row.fallback)}


@dataclass(slots=True)
class ModelHandlers:
    """Shows and changes the table of models; the agents are asked for their choices once, and again on request."""

    node: Node
    profiles: Profiles
    choices: Choices | None = None
    asking: trio.Lock = field(default_factory=trio.Lock)

    async def show(self, call: Call) -> object:
        """List the rows that count in the folder ``cwd``; without one, those of the settings."""
        async with self.asking:
            if self.choices is None or call.flag("refresh"):
                self.choices = await ask_agents(
                    os.environ, self.node.live.current.agent_folders, self.node.live.current.programs
                )
        return self._rows(await self._repository(call))

    async def set(self, call: Call) -> object:
        """Change the given fields of a row, or with ``reset`` remove it; with ``repo`` the row of the repository of
        ``cwd``.
        """
        role, is_reset = role_of(call.text("role", bytes_max=64)), call.flag("reset")
        given = {
            name: check_field(name, value)
            for name in ("model", "effort", "fallback")
            if (value := call.optional_text(name)) is not None
        }
        if bool(given) == is_reset:
            raise Usage(
                "name a model, an effort or a fallback",
                hint=f"hivemesh job models set {role} claude:default --effort high",
            )
        target = (
            await self.profiles.find(Path(call.text("cwd", bytes_max=_PATH_BYTES_MAX))) if call.flag("repo") else None
        )
        old = (
            model_rows(self.node.live.current.models)
            | (self.profiles.record(target).used.profile.models if target else {})
        ).get(role, ModelRow())
        values = {
            f"models.{role}.{name}": "" if is_reset else given.get(name, value or "")
            for name, value in _fields(old).items()
        }
        if target:
            await self.profiles.set_row(target, role, model_rows(values).get(role))
        else:
            stated = self.node.live.current.models
            older = {key: "" for key in stated if role_of(split_key(key)[0]) == role}
            if changes := {key: value for key, value in (older | values).items() if value != stated.get(key, "")}:
                path = self.node.home.config_file
                await self.node.live.edit(lambda: write_keys(path, changes, read_version(path)[1]))
        return self._rows(target or await self._repository(call))

    async def _repository(self, call: Call) -> Repository | None:
        cwd = call.optional_text("cwd", bytes_max=_PATH_BYTES_MAX)
        try:
            return await self.profiles.find(Path(cwd)) if cwd else None
        except Refused:
            return None

    def _rows(self, repository: Repository | None) -> list[dict[str, object]]:
        general, own = (
            model_rows(self.node.live.current.models),
            self.profiles.record(repository).used.profile.models if repository else {},
        )
        choices = self.choices or {}
        return [
            {
                "role": role,
                **(fields := _fields((general | own).get(role, ModelRow()))),
                "from": "profile" if role in own else "settings" if role in general else "default",
                "choices": list(choices),
                "efforts": choices.get(fields["model"] or "") or ["low", "medium", "high"],
            }
            for role in ROLES
        ]


def _at(value: object, *names: str) -> object:
    for name in names:
        value = value.get(name) if isinstance(value, dict) else None
    return value


def _items(value: object, count: int) -> list[object]:
    return value[:count] if isinstance(value, list) else []


def parse_choices_untrusted(agent: str, data: bytes) -> Choices:
    """Read the models in an agent's reply, one JSON object a line; invalid ones are left out."""
    found: Choices = {}
    for line in data[:REPLY_BYTES_MAX].split(b"\n")[:1_000]:
        with suppress(ValueError, RecursionError):
            reply = json.loads(line)
            for model in _items(_at(reply, "response", "response", "models") or _at(reply, "data"), MODELS_MAX):
                name, efforts = (
                    _at(model, "value") or _at(model, "model"),
                    _at(model, "supportedEffortLevels") or _at(model, "supportedReasoningEfforts"),
                )
                with suppress(Usage):
                    if isinstance(name, str) and not _at(model, "hidden") and len(found) < MODELS_MAX:
                        words = [
                            check_field("effort", _at(one, "reasoningEffort") or one)
                            for one in _items(efforts, _EFFORTS_MAX)
                        ]
                        found[check_field("model", f"{agent}:{name}")] = words
                        found |= {f"{agent}:default": words} if _at(model, "isDefault") else {}
    return found


async def ask_agents(
    environ: Mapping[str, str], folders: Mapping[str, Sequence[Path]], programs: Mapping[str, str] | None = None
) -> Choices:
    """Return the choices of the agents that are installed; one that does not answer has only its default."""
    found: dict[str, Choices] = {}

    async def ask(agent: str, program: str) -> None:
        found[agent] = {f"{agent}:default": ["low", "medium", "high"]}
        with trio.move_on_after(ANSWER_S), suppress(OSError, Refused, Unreachable, trio.BrokenResourceError):
            reply = await job_part(agent).list_models(program, environ, folders[agent][0])
            found[agent] |= parse_choices_untrusted(agent, reply)

    async with trio.open_nursery() as nursery:
        for agent in JOB_AGENTS:
            if program := find_executable((programs or {}).get(agent, agent), environ):
                nursery.start_soon(ask, agent, program)
    return {name: efforts for agent in sorted(found) for name, efforts in found[agent].items()}
