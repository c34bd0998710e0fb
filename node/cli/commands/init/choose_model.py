"""Offers the models that run on this machine, for ``init`` and claudectl's ``--brain``."""

from __future__ import annotations

import re

import trio

from node.base.config.model_endpoint import Endpoint
from node.cli.console import Console, shown
from node.learning.model.client import find_models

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
        answer = console.read_answer("Type its number, or Enter for none:").strip().lower()
        if answer in (*offered, "", "n", "no", "none"):
            return offered.get(answer)
