"""A stand-in for the rooms above ``tasks`` that hold and limit work."""

from __future__ import annotations

from node.tasks.state.start_conditions import StartConditions


def without_limits(brakes: StartConditions) -> StartConditions:
    """Fill every guard with the answer that nothing is held, limited or claimed."""
    for name in ("hold", "quota", "limit"):
        brakes.fill(name, lambda task: None)
    brakes.has_claims = lambda: False
    brakes.session_left = lambda agent: None
    brakes.job_cents = lambda caller, since_ms: 0
    brakes.use_elsewhere = lambda worker, project: None
    brakes.set_ready()
    return brakes
