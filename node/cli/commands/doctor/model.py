"""The optional model in ``doctor``."""

from __future__ import annotations

import shlex

import trio

from mesh.base.errors import MeshError
from node.base.config.model_endpoint import Endpoint, api_base
from node.base.config.settings import Settings
from node.learning.model.client import list_models
from node.learning.model.state import read_state


def check_model(gate_dir: str, settings: Settings) -> tuple[str, str, str]:
    """Check the model that is set; returns state, finding and fix."""
    endpoint, state = (
        Endpoint(api_base(settings.brain_url), settings.brain_model, settings.brain_key_file),
        read_state(gate_dir),
    )
    if not state.may_ask(endpoint):
        return (
            "warn",
            f"{endpoint.title} is not on this machine and is not asked until you confirm it",
            "hivemesh rule drill",
        )
    try:
        names = trio.run(list_models, endpoint)
    except MeshError as error:
        return (
            "warn",
            f"{endpoint.title}: {error.message}",
            error.hint or "check its server, or use none: hivemesh config set brain.url ''",
        )
    title = endpoint.title + " (not on this machine)" * endpoint.is_remote
    passed = state.has_passed(endpoint)
    if {endpoint.model, f"{endpoint.model}:latest", state.served if passed else ""}.isdisjoint(names):
        mend = f"hivemesh config set brain.model {shlex.quote(names[0])}" if names else "load a model into the server"
        return "warn", f"{title} is not among the server's models: {', '.join(names[:5]) or 'it has none'}", mend
    if passed and state.accepted:
        return "ok", f"{title} passed the drill", ""
    return "ok", f"{title} only advises", "to let it answer: hivemesh rule drill"
