"""Asks the installed agents for their models and efforts, without a request to a model.

Claude Code lists them in its reply to the control request ``initialize``, Codex's app server on ``model/list``.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import trio

from mesh.base.errors import Refused, Usage
from node.base.agents.catalog import CLAUDE, CODEX, environment_of
from node.base.agents.codex.server import ask_new_server
from node.base.agents.roles import check_field
from node.tasks.agent.setup import find_executable

ANSWER_S = 20.0
"""Time in which an agent must list its models; else only its default is offered."""
REPLY_BYTES_MAX = 4 << 20
"""Bytes that are read of an agent's list of models; with more it counts as none."""
MODELS_MAX = 64
"""Models of one agent that are offered; further ones can be typed."""
_EFFORTS_MAX = 12
_INITIALIZE = b'{"type":"control_request","request_id":"1","request":{"subtype":"initialize"}}\n'
_CLAUDE_OPTIONS = (
    "-p",
    "--input-format",
    "stream-json",
    "--output-format",
    "stream-json",
    "--verbose",
    "--setting-sources",
    "",
    "--strict-mcp-config",
    "--no-session-persistence",
)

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


async def _ask_claude(program: str, environ: Mapping[str, str]) -> bytes:
    with tempfile.TemporaryDirectory() as empty, tempfile.TemporaryFile() as out:
        process = await trio.lowlevel.open_process(
            [program, *_CLAUDE_OPTIONS],
            stdin=subprocess.PIPE,
            stdout=out,
            stderr=subprocess.DEVNULL,
            cwd=empty,
            env={**environ, **environment_of(CLAUDE, empty)},
            start_new_session=True,
        )
        try:
            assert process.stdin is not None
            async with process.stdin:
                await process.stdin.send_all(_INITIALIZE)
            await process.wait()
        finally:
            with suppress(OSError):
                os.killpg(process.pid, signal.SIGKILL)
            with trio.move_on_after(ANSWER_S, shield=True):
                await process.wait()
        return os.pread(out.fileno(), REPLY_BYTES_MAX, 0)


async def _ask_codex(program: str, environ: Mapping[str, str], folder: Path) -> bytes:
    with tempfile.TemporaryDirectory() as empty:
        on_path = {**environ, "PATH": f"{os.path.dirname(program)}:{environ.get('PATH', '')}"}
        return json.dumps(
            await ask_new_server(
                folder if await trio.Path(folder).is_dir() else Path(empty), on_path, "model/list", {}, program
            )
        ).encode()


async def ask_agents(
    environ: Mapping[str, str], codex_folder: Path, programs: Mapping[str, str] | None = None
) -> Choices:
    """Return the choices of the agents that are installed; one that does not answer has only its default."""
    found: dict[str, Choices] = {}

    async def ask(agent: str, program: str) -> None:
        found[agent] = {f"{agent}:default": ["low", "medium", "high"]}
        with trio.move_on_after(ANSWER_S), suppress(OSError, Refused, trio.BrokenResourceError):
            reply = await (
                _ask_claude(program, environ) if agent == CLAUDE else _ask_codex(program, environ, codex_folder)
            )
            found[agent] |= parse_choices_untrusted(agent, reply)

    async with trio.open_nursery() as nursery:
        for agent in (CLAUDE, CODEX):
            if program := find_executable((programs or {}).get(agent, agent), environ):
                nursery.start_soon(ask, agent, program)
    return {name: efforts for agent in sorted(found) for name, efforts in found[agent].items()}
