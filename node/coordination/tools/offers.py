"""Offers in the inbox to delegate the independent parts of a person's request.

A yes does what the session's own ``submit_task`` would do, with the session's rights and limits. So an offer starts
nothing that the session could not start, and its texts stay in the session's project.
"""

from __future__ import annotations

import logging
import shlex
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.names import project_from
from node.base.agents.catalog import JOB_AGENTS
from node.base.agents.formats import sessions_of
from node.base.agents.registry import DEFAULT
from node.base.config.model_endpoint import Endpoint, api_base
from node.base.config.project_names import names_of
from node.base.config.settings import OFFERS, OFFERS_EXCEPT, set_setting
from node.base.features import Node
from node.base.messages.inbox import OUTSIDE
from node.base.operations.caller import CallingAgent
from node.base.peers.approvals import job_effect
from node.base.storage.state_file import typed_file
from node.base.supervisor import Supervisor
from node.coordination.roles.feature import ROLES
from node.coordination.roles.proven_caller import Party
from node.coordination.tools.feature import WORK
from node.coordination.tools.parts import find_parts
from node.coordination.tools.submissions import Order
from node.hooks.event import HookEvent
from node.hooks.mcp.tools import full_names
from node.hooks.protocol import PRE_TOOL_USE, SESSION_END, STOP, TEXT_CHARS_MAX, USER_PROMPT
from node.inbox.feature import INBOX
from node.inbox.sources.questions import Proposal, Question
from node.inbox.sources.recovery import check_event
from node.learning.gate.accepted_lines import OFF
from node.learning.gate.feature import GATE
from node.learning.model.state import read_state
from node.limits.checkpoints.checkpoint import persons_words
from node.limits.report.handlers import is_persons_prompt
from node.sessions.feature import CALLERS, WATCHER
from node.sessions.status.session_list import RunningSession
from node.sessions.transcripts.workspace import read_place
from node.tasks.agent.denials import agent_gate, denial_of
from node.tasks.feature import TASKS
from node.tasks.requester.agent_limits import BUDGET_CENTS, session_share_cents
from node.tasks.requester.caller_rights import check_caller

REQUEST_CHARS_MIN = 30
"""Length of a request about which the model is asked."""
BUDGET_CENTS_MIN = 10
"""Budget of a part; a session whose limit leaves less gets no offer."""
SESSIONS_MAX = 1_000
"""Sessions of which it is remembered that they had their offer."""
DELEGATE, NEVER, NO = OPTIONS = ("delegate", "never for this project", "no")
_TURN_ENDS = (USER_PROMPT, STOP, "StopFailure", "Interrupt", SESSION_END)

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Stored:
    """Content of ``gate/offers.json``: the model that a person let read prompts, and the sessions that had an offer."""

    reader: str = ""
    sessions: tuple[str, ...] = ()


class Offers:
    """The offers of this machine's sessions."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._node, self._nursery = node, nursery
        self._tasks, self._questions = node.get(TASKS), node.get(INBOX).questions
        self._file = typed_file(f"{node.home.gate_dir}/offers.json", _Stored(), _Stored)
        self._turns: dict[str, trio.CancelScope] = {}
        self._asking = trio.Lock()  # Verdicts on permission prompts need the model more.
        node.live.on_reload(self._withdraw_consent_if_off)

    def observe(self, event: HookEvent) -> None:
        """End a session's offer with its turn, and look at each new request."""
        if event.subagent or event.name not in _TURN_ENDS:
            return
        if turn := self._turns.pop(event.session, None):
            turn.cancel()
        if event.sandboxed or event.agent not in JOB_AGENTS or event.session in self._file.state.sessions:
            return
        # The hook cuts a longer request, whose end may have a condition for all its parts.
        if REQUEST_CHARS_MIN <= len(event.text) < TEXT_CHARS_MAX and is_persons_prompt(self._node, event):
            turn = self._turns[event.session] = trio.CancelScope()
            self._nursery.start_soon(self._run_turn, event, turn)

    async def _run_turn(self, event: HookEvent, turn: trio.CancelScope) -> None:
        try:
            with turn, self._node.get(WATCHER).changes() as changes:
                if await self._offer(event):
                    async for _ in changes:  # No hook reports that Claude Code was interrupted.
                        if self._in_turn(event) is None:
                            break
        except MeshError as error:
            _log.info("no parts are offered: %s", error.message)
        finally:
            self._questions.withdraw(_key(event))
            if self._turns.get(event.session) is turn:
                del self._turns[event.session]

    async def _offer(self, event: HookEvent) -> bool:
        """Put an offer into the inbox if the request has parts; raises MeshError if they could not start."""
        party, caller = await self._caller(event)
        endpoint = self._endpoint(party.project)
        if endpoint is None or caller.is_read_only:
            return False
        if not self._may_read(endpoint):
            await self._ask_consent(endpoint)
            return False
        async with self._asking:
            if self._endpoint(party.project) != endpoint:
                return False
            parts = await find_parts(endpoint, persons_words(event.text))
        if not parts:
            return False
        party, caller = await self._caller(event)
        orders = await self._place(caller, parts[1:])
        await self._check(event, party, caller, orders)
        await self._file.change(lambda old: replace(old, sessions=(*old.sessions, event.session)[-SESSIONS_MAX:]))
        delegated = [order.prompt for order in orders]
        question = Question(
            _key(event),
            "proposal",
            f"delegate {len(orders)} of {len(parts)} parts of your request",
            _offer_text(orders, [part for part in parts if part not in delegated]),
            partial(self._settle, event, party.project, orders),
            OPTIONS,
            party.project,
            passes_words=True,
            session=event.session,
            starts=OUTSIDE,
            effect=job_effect,
            stops=(NEVER, NO),
        )
        await self._questions.ask_person(question)
        return True

    def _endpoint(self, project: str) -> Endpoint | None:
        """Return the model, unless the settings rule out offers in a project."""
        settings = self._node.live.current
        if not settings.brain_url or (OFFERS in settings.stated and not settings.brain_offers):
            return None
        # A person may have written the name as its folder spells it.
        excepted = {*settings.brain_offers_except, *map(project_from, settings.brain_offers_except)}
        if not excepted.isdisjoint(names_of(project)):
            return None
        endpoint = Endpoint(api_base(settings.brain_url), settings.brain_model, settings.brain_key_file)
        if self._node.get(GATE).gate.mode(project) == OFF or not read_state(self._node.home.gate_dir).may_ask(endpoint):
            return None
        return endpoint

    def _may_read(self, endpoint: Endpoint) -> bool:
        """Tell whether a model may read prompts; a remote one needs a yes that named it."""
        is_covered = not endpoint.is_remote or self._file.state.reader == endpoint.title
        return self._node.live.current.brain_offers and is_covered

    async def _ask_consent(self, endpoint: Endpoint) -> None:
        async def settle(is_allowed: bool) -> str:
            await self._file.change(partial(replace, reader=endpoint.title if is_allowed else ""))
            await self._node.live.edit(partial(set_setting, self._node.home, OFFERS, "on" if is_allowed else "off"))
            return "the model reads your next prompts" if is_allowed else "the model reads none of your prompts"

        lines = [f"{endpoint.title} would read your prompts in all projects, without recognised secrets."]
        if endpoint.is_remote:
            lines.append("They leave this machine" + (", unencrypted." if endpoint.url.startswith("http:") else "."))
        lines.append("If one has independent parts, the inbox offers to delegate them. Nothing starts without a yes.")
        what = "Let your model read your prompts, to offer parallel work?"
        await self._questions.ask_person(Proposal(OFFERS, what, "\n".join(lines), settle, yes_label="Turn on"))

    def _withdraw_consent_if_off(self) -> None:
        settings = self._node.live.current
        if not settings.brain_url or (OFFERS in settings.stated and not settings.brain_offers):
            self._questions.withdraw(OFFERS)

    def _in_turn(self, event: HookEvent) -> RunningSession | None:
        running = self._node.get(WATCHER).running()
        return next((one for one in running if one.key == (event.agent, event.session) and one.in_turn), None)

    async def _caller(self, event: HookEvent) -> tuple[Party, CallingAgent]:
        """Describe a session with its present rights, as if it called ``submit_task``; raises Refused."""
        sandbox = await trio.to_thread.run_sync(sessions_of(event.agent).turn_sandbox, event.transcript)
        session = self._in_turn(event)
        if session is None or event.process is None or event.process.pid != session.pid:
            raise Refused("the session's turn has ended", reason="ended")
        party = self._node.get(ROLES).party(event.agent, event.session)
        if not party.project or not session.folder or read_place(session.folder).project != party.project:
            raise Refused("the session is not in the folder of its project", reason="agent_caller")
        caller = CallingAgent(
            event.process,
            folder=session.folder,
            session=event.session,
            address=event.session,
            name=event.agent,
            start=session.folder,
            is_read_only=sandbox.is_read_only or session.mode == "plan",
            is_offline=sandbox.is_offline,
        )
        return party, self._node.get(CALLERS).in_project(caller, party.project, party.repository)

    async def _place(self, caller: CallingAgent, parts: Sequence[str]) -> list[Order]:
        """Choose the machine and the budget of each part, for an agent that keeps to a budget; raises Refused."""
        placement, replica = self._tasks.placement, self._node.replica
        machines: list[str] = []
        try:
            for number in range(len(parts)):
                choice = await placement.pick(Path(caller.folder), None, (), DEFAULT, caller=caller)
                chosen = next(one for one in choice.candidates if one.node == choice.node)
                if chosen.capacity is not None and chosen.capacity.braked:
                    raise Refused(f"{chosen.name} starts no work: {chosen.capacity.braked}", reason="no_machine")
                placement.chosen[caller.session, number] = choice.node  # So that the next part prefers another.
                machines.append(chosen.name)
        except Refused:
            if caller.name != DEFAULT:  # Else this machine is known to have that agent.
                raise
            machines = machines or [replica.me.unique_name]  # There a part is a job, and a session has one at a time.
        finally:
            for number in range(len(parts)):
                placement.chosen.pop((caller.session, number), None)
        share_cents = session_share_cents(self._tasks.context, caller)
        cents = BUDGET_CENTS if share_cents is None else min(BUDGET_CENTS, share_cents // len(machines))
        if cents < BUDGET_CENTS_MIN:
            raise Refused("too little is left of the session's spending limit", reason="agent_limit")
        placed = zip(parts, machines, strict=False)
        return [Order(part, machine, budget_usd=cents / 100, agent=DEFAULT) for part, machine in placed]

    async def _check(self, event: HookEvent, party: Party, caller: CallingAgent, orders: Sequence[Order]) -> None:
        """Raise Refused if the session may not delegate, by its tool or by the command."""
        endpoint, context = self._endpoint(party.project), self._tasks.context
        if endpoint is None or not self._may_read(endpoint):
            raise Refused("offers have been turned off", reason="changed")
        if context.store.hold_on(party.project) is not None:
            raise Refused("new work is on hold", reason="hold", hint="hivemesh fleet release")
        commands = [shlex.join(["hivemesh", "delegate", order.on, order.prompt]) for order in orders]
        await check_caller(context, caller, caller.folder, commands)
        await trio.to_thread.run_sync(self._check_tool, event, caller.folder, orders)

    async def _check_machines(self, caller: CallingAgent, orders: Sequence[Order]) -> None:
        """Raise Refused if a part would wait for its machine, since the session would leave it undone."""
        absent = {order.on for order in orders} - {self._node.replica.me.unique_name}
        if absent:
            with suppress(Refused):
                placement, folder = self._tasks.placement, Path(caller.folder)
                choice = await placement.pick(folder, None, (), DEFAULT, caller=caller, asks_all=True)
                absent -= {one.name for one in choice.candidates if one.capacity and not one.capacity.braked}
        if absent:
            message = f"{min(absent)} does not answer or takes no work now, so nothing was started"
            raise Refused(message, reason="no_machine", hint="hivemesh machine list")

    def _check_tool(self, event: HookEvent, folder: str, orders: Sequence[Order]) -> None:
        own_settings = agent_gate(self._tasks.context, event.agent, folder)
        for tool in full_names("submit_task"):
            for order in orders:
                given = {"prompt": order.prompt, "on": order.on, "agent": order.agent}
                if denial := denial_of(own_settings, event.agent, folder, tool, given):
                    raise Refused(f"the agent's own settings deny this: {denial}", reason="agent_limit")
                call = replace(event, name=PRE_TOOL_USE, cwd=folder, tool=tool, tool_input=given)
                decision = check_event(self._node.home.gate_dir, call)
                # Also an `ask`, which may be a reached limit: the offer does not show its reason.
                if decision["verdict"] in ("deny", "ask"):
                    raise Refused(decision["reason"], reason="agent_limit")

    async def _settle(self, event: HookEvent, project: str, orders: list[Order], option: str, words: str) -> str:
        if option == NO:
            return "nothing is started"
        if option == NEVER:
            await self._node.live.edit(partial(self._add_exception, project))
            return f"no more offers in {project}; the setting {OFFERS_EXCEPT} lists it"
        if option != DELEGATE or words:
            raise Refused(f"answer with one of: {', '.join(OPTIONS)}", reason="answers")
        try:
            work = await self._node.load(WORK)
            party, caller = await self._caller(event)
            await self._check_machines(caller, orders)
            party, caller = await self._caller(event)  # That may have taken seconds.
            await self._check(event, party, caller, orders)
            if event.session not in self._turns:
                raise Refused("the session's turn has ended", reason="ended")
            return await work.submit_offered(party, caller, orders)
        except MeshError:
            if event.session not in self._turns:  # An item is not withdrawn while its answer is applied.
                self._nursery.start_soon(self._withdraw_later, event)
            raise

    async def _withdraw_later(self, event: HookEvent) -> None:
        self._questions.withdraw(_key(event))

    def _add_exception(self, project: str) -> None:
        projects = dict.fromkeys((*self._node.live.current.brain_offers_except, project))
        set_setting(self._node.home, OFFERS_EXCEPT, ",".join(projects))


def open_offers(node: Node, nursery: Supervisor) -> Callable[[HookEvent], None]:
    """Return the observer of the hooks' events."""
    return Offers(node, nursery).observe


def _key(event: HookEvent) -> str:
    return f"parts {event.session} {event.at_ms}"


def _offer_text(orders: Sequence[Order], kept: Sequence[str]) -> str:
    lines = ["Your model wrote these prompts. Each new agent gets one, and a copy of the work tree."]
    for order in orders:
        lines += [f"{order.agent} on {order.on}, budget at most ${order.budget_usd:.2f}:", f"  > {order.prompt}"]
    return "\n".join([*lines, "The session keeps:", *(f"  > {part}" for part in kept)])
