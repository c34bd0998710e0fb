"""Asks the user's own agent one question, without tools.

The prompt may quote anything that a session has read, so the agent must be able to do nothing but answer.
"""

from __future__ import annotations

import re
import tempfile
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.errors import Refused, Unreachable
from node.base.agents.catalog import JOB_AGENTS, job_part
from node.base.agents.credentials import Login
from node.base.agents.event_stream import EventParser
from node.base.agents.program_run import ProgramRun
from node.base.agents.registry import get_agent
from node.base.agents.task_events import AgentFinished, AgentText, Event
from node.base.features import Node
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import KIND_AGENT, TaskSpec
from node.hooks.provider import provider_hash
from node.learning.distil.logins import ReadingLogin
from node.sessions.processes.process_scan import ASK_PREFIX
from node.tasks.agent.logins import login_folder, logins_of, with_login
from node.tasks.agent.setup import lack_of, login_here, program_of, renew_login_of
from node.tasks.feature import TASKS
from node.tasks.state.context import TaskContext

ANSWER_S = 300
"""Time in which the agent must answer; then it is killed."""


def providers_here(context: TaskContext, agent: str) -> dict[str, TaskContext]:
    """Return the contexts in which an agent can be asked here, by the hash of their login and provider. Blocks."""
    variable, contexts = get_agent(agent).folder_variable, [context]
    for name, folder in logins_of(context, agent):
        contexts.append(replace(context, environment={**context.environment, variable: str(folder)}))
        with suppress(Refused):  # Several folders have that name.
            contexts.append(with_login(context, agent, name))
    # The token for tasks may be that of another account.
    without_token = replace(context.settings, token_file="")
    found: dict[str, TaskContext] = {}
    for one in (replace(one, read_settings=lambda: without_token) for one in contexts):
        if provider := provider_hash(agent, _all_variables(one, agent)):
            found.setdefault(provider, one)
    return found


def logins_here(context: TaskContext) -> list[ReadingLogin]:
    """List the logins of the agents that are installed here. Blocks."""
    found = []
    for agent in JOB_AGENTS:
        providers = providers_here(context, agent) if program_of(context, agent) else {}
        for provider, its_context in providers.items():
            variables = _all_variables(its_context, agent)
            folder = login_folder(its_context, agent, "")
            title = (
                f"{get_agent(agent).title}, with the login in {folder}, at {job_part(agent).provider_name(variables)}"
            )
            found.append(ReadingLogin(agent, provider, title, folder, variables))
    return found


def _all_variables(context: TaskContext, agent: str) -> dict[str, str]:
    of_settings = job_part(agent).variables_in_settings(login_folder(context, agent, ""))
    return {**_variables(context, agent, login_here(context, agent)), **of_settings}


def _variables(context: TaskContext, agent: str, login: Login) -> dict[str, str]:
    # As in tasks, a subscription comes before a key in the environment.
    part = job_part(agent)
    unused = dict(part.keys) if part.replaces_keys(login) else {}
    return {**{name: value for name, value in context.environment.items() if name not in unused}, **login.env}


async def ask_agent(node: Node, agent: str, project: str, prompt: str, provider: str | None = None) -> str:
    """Run an agent once and return its final text. The use that it has reported counts for the project, also after a
    failure or a cancellation. ``provider`` is a key of :func:`providers_here`; without it the default login is used.

    Raises:
        Refused: A hold, limit or quota applies, or the agent is missing or logged out; no model was asked.
        Unreachable: The agent failed, or did not answer in time.
        StorageFull, Damaged, OurFault: Its use could not be counted.
    """
    context = node.get(TASKS).context
    if provider is not None:
        providers = await trio.to_thread.run_sync(providers_here, context, agent)
        if provider not in providers:
            raise Refused("the login of these sessions has changed", reason="no_login")
        context = providers[provider]
    spec = TaskSpec(KIND_AGENT, (), project, None, None, ANSWER_S, agent=AgentSpec(agent, prompt))
    if wait := context.wait_of_planned(spec, context.me):
        hint = "hivemesh spend" if wait.reason == "limit" else "hivemesh status"
        raise Refused(f"no agent starts now: {wait.detail}", reason=wait.reason, hint=hint)
    await renew_login_of(context, agent, "")
    if (found := program_of(context, agent)) is None or agent not in JOB_AGENTS:
        raise _unavailable(context, agent)
    known, part, login = get_agent(agent), job_part(agent), login_here(context, agent)
    hint = f"check that `{agent}` answers in a terminal"
    try:
        # After a crash the next start deletes this folder, which may hold a login.
        with tempfile.TemporaryDirectory(prefix=ASK_PREFIX, dir=context.folder) as folder, trio.fail_after(ANSWER_S):
            env = {**_variables(context, agent, login), **part.environment(folder)}
            program = ProgramRun(found.words, Path(folder), env)
            if (prepared := await part.without_tools(program, login, login_folder(context, agent, ""))) is None:
                raise _unavailable(context, agent)
            options, model = prepared
            try:
                await program.run(*options, stdin=prompt)
            finally:
                events = EventParser(agent).take_untrusted(program.output)
                assert context.brakes.book_run is not None, "no agent starts before the ledger is open"
                with trio.CancelScope(shield=True):
                    await context.brakes.book_run(project, model, events)
    except trio.TooSlowError:
        raise Unreachable(f"{known.title} did not answer within {ANSWER_S} s", hint=hint) from None
    except OSError as error:
        raise Unreachable(f"{known.title} cannot start: {error.strerror}", hint=hint) from error
    return _final_text(events, known.title, hint)


def _final_text(events: list[Event], title: str, hint: str) -> str:
    end = next((one for one in reversed(events) if isinstance(one, AgentFinished)), None)
    if end is None or end.error:
        # Only the status is passed on, because a provider's error may quote the key or the prompt.
        status = re.search(r"(?:status|Error):? ([45]\d\d)\b", end.error) if end else None
        raise Unreachable(f"{title} gave no answer{f' (HTTP {status[1]})' if status else ''}", hint=hint)
    return end.text or next((one.text for one in reversed(events) if isinstance(one, AgentText)), "")


def _unavailable(context: TaskContext, agent: str) -> Refused:
    reason, sentence = lack_of(context, agent) or ("no_agent", f"{agent} cannot start; try again")
    message, _, hint = sentence.partition("; ")
    return Refused(message, reason=reason, hint=hint)
