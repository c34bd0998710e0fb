"""Agents and models that may carry out an action, in the order in which they are tried."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from node.base.agents.catalog import JOB_AGENTS, job_part
from node.base.agents.registry import DEFAULT
from node.jobs.plan.profile import Choice
from node.jobs.plan.profile_keys import model_text
from node.jobs.state.actions import RunAgent


@dataclass(frozen=True, slots=True)
class Option:
    """One way to carry out an action.

    Attributes:
        note: Sentence for the user if it is taken; ``{why}`` stands for the reason against the first option.
        at_quota: It is also taken if the earlier ones only wait for their quota, and not only if no machine has them.
    """

    choice: Choice
    note: str = ""
    at_quota: bool = False


COMMAND = (Option(Choice()),)


def options_of(action: RunAgent, defaults: Mapping[str, str]) -> tuple[Option, ...]:
    """List the options of an action that starts a conversation.

    Args:
        action: The action.
        defaults: The model that each agent was last seen to use when none was named.
    """
    wished = next(
        (
            part.strip()[6:]
            for text in action.placement.where
            for part in text.split(",")
            if part.strip().startswith("agent=")
        ),
        "",
    )
    first, fallback = _with_agent(action.choice, wished), action.fallback and _with_agent(action.fallback, "")
    if fallback is not None and not fallback.agent:
        fallback = replace(fallback, agent=first.agent or DEFAULT)
    options = [Option(first)] if first.agent else [Option(replace(first, agent=agent)) for agent in JOB_AGENTS]
    if fallback is not None:
        options.append(Option(fallback, f"runs with its fallback {model_text(fallback)}: {{why}}", at_quota=True))
    if action.unlike is not None and action.unlike.agent in JOB_AGENTS:
        options = _for_reviewer(options, action.unlike, defaults, is_named=bool(first.agent))
    return tuple(options)


def _with_agent(choice: Choice, wished: str) -> Choice:
    if choice.agent or not (wished or choice.model):
        return choice
    makers = (name for name in JOB_AGENTS if (names := job_part(name).model_names) and re.match(names, choice.model))
    return replace(choice, agent=wished or next(makers, DEFAULT))


def _for_reviewer(
    options: list[Option], author: Choice, defaults: Mapping[str, str], *, is_named: bool
) -> list[Option]:
    """Keep what the user named if it is not the author's; then comes the other agent, and then another model of the
    author's.
    """
    authors = author.model or defaults.get(author.agent, "")

    def is_authors(choice: Choice) -> bool:
        model = choice.model or defaults.get(choice.agent, "")
        return choice.agent == author.agent and (
            choice.model == author.model or bool(model and authors and (model in authors or authors in model))
        )

    kept = [
        option
        for option in options
        if not is_authors(option.choice) and (is_named or option.at_quota or option.choice.agent != author.agent)
    ]
    effort = options[0].choice.effort
    others = [
        Option(Choice(agent, effort=effort))
        for agent in JOB_AGENTS
        if agent != author.agent and all(one.choice.agent != agent for one in kept)
    ]
    models = job_part(author.agent).review_models
    model = next(model for model in models if model not in (authors or models[0]))
    same = Choice(author.agent, model, effort)
    note = f"is reviewed by the author's agent with another model, {model_text(same)}: {{why}}"
    return [*kept, *others, Option(same, note, at_quota=True)]
