"""Cursor: HiveMesh does not guard it, but does not take it for a person either."""

from node.base.agents.record import Agent


class _Cursor(Agent):
    name = "cursor"
    title = "Cursor"
    program = "cursor-agent"
    marks = ("CURSOR_AGENT",)


AGENT = _Cursor()
