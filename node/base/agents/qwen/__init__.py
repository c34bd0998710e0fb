"""Qwen Code: HiveMesh does not guard it, but does not take it for a person either."""

from node.base.agents.record import Agent


class _Qwen(Agent):
    name = "qwen"
    title = "Qwen Code"
    program = "qwen"
    marks = ("QWEN_CODE",)


AGENT = _Qwen()
