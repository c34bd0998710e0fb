"""Entry of the inbox: creates its parts, connects them to the hooks, and runs them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass

from mesh.base.clock import read_clock
from node.base.features import Node
from node.base.peers.rights import opens_terminals_unasked
from node.base.supervisor import Supervisor, open_supervisor
from node.hooks.feature import HOOKS
from node.hooks.plugins.receipts import installed_agents
from node.hooks.protocol import PERMISSION_REQUEST, PRE_TOOL_USE
from node.hooks.report import ELICITATION
from node.hooks.server import ObserverRank
from node.inbox.daily_raise import DailyRaise
from node.inbox.handlers import InboxHandlers
from node.inbox.inbox import Inbox
from node.inbox.items.open_items import OpenItems
from node.inbox.items.upkeep import Upkeep
from node.inbox.remote import run_serving
from node.inbox.sources.questions import NodeQuestions
from node.inbox.sources.recovery import Recovery
from node.inbox.sources.sessions import SessionInbox
from node.inbox.sources.unsaved import UnsavedWork
from node.sessions.feature import WATCHER


@dataclass(frozen=True, slots=True)
class InboxService:
    """The parts of the inbox that the rest of the node uses.

    Attributes:
        core: Lists all requests, and takes further sources.
        sessions: The prompts of sessions, with the gate's part in them and the listeners for answers.
        questions: Asks a person for a decision, or to accept a proposal.
        handlers: Handlers of the inbox's operations.
        items: The open items, to which terminals add their dialogs.
    """

    core: Inbox
    sessions: SessionInbox
    questions: NodeQuestions
    handlers: InboxHandlers
    items: OpenItems


@asynccontextmanager
async def open_inbox(node: Node, _: Supervisor) -> AsyncIterator[InboxService]:
    """Run the inbox during the block, with the prompts of sessions and the node's own questions as its first sources.

    Close it before the hooks' socket, so that the journal names the node's stop as the end of the open prompts.
    """
    home, live, replica, journal = node.home, node.live, node.replica, node.journal
    watcher, hooks = node.get(WATCHER), node.get(HOOKS)
    core = Inbox(
        directory=replica,
        records=replica,
        sealer=node.addressed,
        channels=node.channels,
        signing_key=node.identity.node,
        mesh=node.identity.mesh,
        journal=journal,
        clock=read_clock,
        answer_from=live.named_answerers,
    )
    items = OpenItems(watcher, journal, live.current.agent_folders, read_clock)
    recovery = Recovery(home.gate_dir, hooks.reply_to)
    sessions = SessionInbox(items, replica, watcher, journal, live, lambda: live.current.dialog_wait_s, recovery)
    questions = NodeQuestions(items, replica, live)
    core.add_source(sessions)
    core.add_source(questions)
    daily_raise = DailyRaise(home.gate_dir, read_clock)
    handlers = InboxHandlers(replica, node.channels, core, items, lambda: bool(installed_agents(home)), daily_raise)
    unsaved = UnsavedWork(home.gate_dir, questions)
    upkeep = Upkeep(
        items,
        watcher,
        live.session_answerers,
        live.task_answerers,
        lambda: opens_terminals_unasked(replica.me, live.rights()) or live.is_managed(),
    )
    hooks.observe(sessions.observe, ObserverRank.PROMPTS)
    hooks.observe(unsaved.observe)
    hooks.respond(PERMISSION_REQUEST, sessions.permission_request)
    hooks.respond(ELICITATION, sessions.server_question)
    hooks.respond(PRE_TOOL_USE, sessions.ask_without_dialog)
    live.on_reload(items.wake)
    async with open_supervisor("the inbox") as nursery:
        nursery.start_soon(core.run)
        nursery.start_soon(upkeep.run, core.records)
        nursery.keep_running("the inbox", run_serving, node.channels, replica, items.item, handlers.has_hooks)
        nursery.keep_running("the inbox", handlers.run)
        nursery.keep_running("the inbox", unsaved.run)
        yield InboxService(core, sessions, questions, handlers, items)
