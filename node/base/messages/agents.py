"""Message fields for agent tasks: what the requester asks an agent to do, and what the worker reports back."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Id16, Range, Size, added_later
from node.base.messages.prompt import PROMPT_BYTES_MAX

LACKING_BYTES_MAX = 2_048
RULES_MAX = 64
"""``--allow`` options of one ``delegate`` command; more are a usage error."""
BUDGET_CENTS_MAX = 10_000_000
"""Budget of an agent in hundredths of a dollar; a larger ``--budget-usd`` is a usage error."""
COST_MICRO_MAX = 1 << 50
"""Highest cost that an agent's report can contain, in millionths of a dollar."""
TOKENS_MAX = 1 << 50
"""Highest number of tokens that an agent's report can contain."""
OUTAGE_BYTES_MAX = 300
"""Bytes of a service's error in an agent's report; the task's output has all of it."""
MESSAGE_BYTES_MAX = 8 * 1024
"""Bytes of an agent's final message; of a longer one, the part before its last sentence or two is left out."""

LoginName = Annotated[str, Size(0, 64)]


@dataclass(frozen=True, slots=True)
class AgentSpec:
    """Task for a coding agent, with its limits.

    Attributes:
        agent: Name of the agent, as in ``node.base.agents.catalog``.
        prompt: The prompt, without NUL.
        model: Model, as the agent names it; empty for its default.
        effort: Reasoning effort, as the agent names it; empty for its default.
        budget_cents: Budget in hundredths of a dollar; 0 for none.
        rules: Actions allowed without asking, in the agent's own syntax.
        continues: Id of an earlier task of the same requester and worker whose conversation continues, or None.
        caller: Id of the session or task on the requester that submitted it, to which its agent can write; else empty.
        login: Name of one of the worker's logins; empty for its usual one.
        lacking: Names the build folders that exist at the requester and were not sent.
    """

    agent: Annotated[str, Size(1, 32)]
    prompt: Annotated[str, Size(1, PROMPT_BYTES_MAX)]
    model: Annotated[str, Size(0, 100)] = ""
    effort: Annotated[str, Size(0, 32)] = ""
    budget_cents: Annotated[int, Range(0, BUDGET_CENTS_MAX)] = 0
    rules: Annotated[tuple[Annotated[str, Size(1, 300)], ...], Count(RULES_MAX)] = ()
    continues: Id16 | None = None
    caller: Annotated[str, Size(0, 128)] = added_later("")
    login: LoginName = added_later("")
    lacking: Annotated[str, Size(0, LACKING_BYTES_MAX)] = added_later("")


@dataclass(frozen=True, slots=True)
class AgentReport:
    """Result of an agent's task, from its own output.

    Attributes:
        message: The agent's final message; cut if it is too long.
        cost_micro: Cost in millionths of a dollar, for Codex from its transcripts; None if unknown.
        denials: Number of denied permissions.
        session: The agent's id of the conversation; empty if it cannot be continued.
        outage: The error of the model's service or the network at which the agent ended or still waited, or empty.
        is_refusal: That service has refused the content.
    """

    message: Annotated[str, Size(0, MESSAGE_BYTES_MAX)] = ""
    cost_micro: Annotated[int, Range(0, COST_MICRO_MAX)] | None = None
    input_tokens: Annotated[int, Range(0, TOKENS_MAX)] = 0
    output_tokens: Annotated[int, Range(0, TOKENS_MAX)] = 0
    denials: Annotated[int, Range(0, 1 << 20)] = 0
    session: Annotated[str, Size(0, 64)] = ""
    outage: Annotated[str, Size(0, OUTAGE_BYTES_MAX)] = added_later("")
    is_refusal: bool = added_later(False)
