"""The optional model in ``init`` and ``doctor``."""

from __future__ import annotations

import re
import shlex
import sys

import trio

from mesh.base.errors import MeshError
from node.cli.console import Console, shown
from node.config.settings import Settings
from node.learning.model.client import find_models, list_models
from node.learning.model.endpoint import Endpoint, api_base
from node.learning.model.state import read_state

PORTS = "11434,8080,8000,1234"
"""Default ports of ollama, llama.cpp, vLLM and LM Studio; ``HIVEMESH_MODEL_PORTS`` replaces them."""
OFFERED_MAX = 20
"""Models that ``init`` lists; others can be set with ``config set``."""


def choose_model(console: Console) -> Endpoint | None:
    """Offer the models of the servers on this machine; returns the one that the person picks."""
    ports = map(int, re.findall(r"\b[0-9]{1,5}\b", console.environ.get("HIVEMESH_MODEL_PORTS", PORTS)))
    found = trio.run(find_models, ports)
    offered = {str(number): one for number, one in enumerate(found[:OFFERED_MAX], 1)}
    if not offered:
        return None
    console.warn("A model on this machine can advise you at permission prompts:")
    for number, one in offered.items():
        console.warn(f"  {number}  {shown(one.title)}")
    while True:
        sys.stderr.write("Type its number, or Enter for none: ")
        sys.stderr.flush()
        if (answer := sys.stdin.readline().strip().lower()) in (*offered, "", "n", "no", "none"):
            return offered.get(answer)


def check_model(gate_dir: str, settings: Settings) -> tuple[str, str, str]:
    """Check the model that is set; returns state, finding and fix."""
    endpoint, state = Endpoint(api_base(settings.brain_url), settings.brain_model, settings.brain_key_file), read_state(gate_dir)
    if not state.may_ask(endpoint):
        return "warn", f"{endpoint.title} is not on this machine and is not asked until you confirm it", "hivemesh gate drill"
    try:
        names = trio.run(list_models, endpoint)
    except MeshError as error:
        return "warn", f"{endpoint.title}: {error.message}", error.hint or "check its server, or use none: hivemesh config set brain.url ''"
    title = endpoint.title + " (not on this machine)" * endpoint.is_remote
    passed = state.has_passed(endpoint)
    if {endpoint.model, f"{endpoint.model}:latest", state.served if passed else ""}.isdisjoint(names):
        mend = f"hivemesh config set brain.model {shlex.quote(names[0])}" if names else "load a model into the server"
        return "warn", f"{title} is not among the server's models: {', '.join(names[:5]) or 'it has none'}", mend
    if passed and state.accepted:
        return "ok", f"{title} passed the drill", ""
    return "ok", f"{title} only advises", "to let it answer: hivemesh gate drill"
