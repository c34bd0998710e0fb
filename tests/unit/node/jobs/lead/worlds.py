"""Letters and worlds for the tests of planner and lead."""

from __future__ import annotations

import json

from node.jobs.state.job import Settings
from tests.sim.jobs import Reply, World

HEAD = 'decided = ["per account"]\nout_of_scope = ["captcha"]\n'


def task(name: str, *owns: str, more: str = "") -> str:
    return f'[[task]]\nid = "{name}"\nowns = {json.dumps(owns or [f"{name}.py"])}\nbrief = "write {name}"\n{more}\n'


TWO = HEAD + task("a") + task("b")


def in_turn(*replies: Reply):
    """Script an agent by its turns; the last reply repeats."""
    return lambda call: replies[min(call.number, len(replies) - 1)]


def plan(text: str, **fields) -> Reply:
    return Reply(letters={"plan.toml": text}, **fields)


def decide(*decisions: dict, change: str = "", **fields) -> Reply:
    return Reply(
        letters={"decisions.json": {"decisions": list(decisions)}} | ({"plan.toml": change} if change else {}), **fields
    )


def goal(*plans: str | Reply, approves=False, budget_usd=None, **settings) -> World:
    """Make a job from a goal, whose planner writes these plans in turn."""
    world = World(None, text="limit the login", approves=approves, settings=Settings(**settings), budget_usd=budget_usd)
    world.agents["/plan"] = in_turn(*(plan(one) if isinstance(one, str) else one for one in plans or (TWO,)))
    return world


def blocked(*turns: Reply, text: str = TWO, question: Reply | None = None, **settings) -> World:
    """Run a job whose step ``a`` asks a question until it is told "port 80"; its lead answers with these turns."""
    world = goal(text, approves=True, **settings)
    question = question or Reply(letters={"done.json": {"blocked": "question", "text": "which port?"}})
    world.agents["a"] = lambda call: Reply(files={"*": "a"}) if "port 80" in call.prompt else question
    world.agents["/lead"] = in_turn(*turns)
    return world.run()
