"""Asks the installed agents for their models and efforts, without a request to a model.

Claude Code lists them in its reply to the control request ``initialize``, Codex's app server on ``model/list``.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import Refused, Unreachable, Usage
from node.base.agents.catalog import JOB_AGENTS, job_part
from node.base.agents.roles import check_field
from node.tasks.agent.setup import find_executable

ANSWER_S = 20.0
"""Time in which an agent must list its models; else only its default is offered."""
REPLY_BYTES_MAX = 4 << 20
"""Bytes that are read of an agent's list of models; with more it counts as none."""
MODELS_MAX = 64
"""Models of one agent that are offered; further ones can be typed."""
_EFFORTS_MAX = 12

Choices = dict[str, list[str]]
"""The efforts of each ``AGENT:MODEL``."""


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
