"""Declaration of the inbox."""

from __future__ import annotations

from hive.redaction.redact import redact
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.hooks.undo.background import BackgroundSnapshots
from node.inbox.service import InboxService, open_inbox
from node.inbox.sources.plans import Plans
from node.inbox.sources.repeat_call import RepeatRequests
from node.inbox.sources.reply_consent import ReplyConsent
from node.inbox.sources.served_prompts import ServedPrompts
from node.inbox.sources.side_questions import SideQuestions
from node.sessions.conversations import Conversations
from node.sessions.feature import DELIVERY, SAY, WATCHER

INBOX: Feature[InboxService] = Feature(
    "the inbox",
    open_inbox,
    operations=(
        Operation(replies.INBOX, "handlers.inbox", agents="allowed"),
        Operation("inbox.hooks", "handlers.hooks", agents="allowed"),
        Operation("inbox.answer", "handlers.answer", agents="refused", shows_presence=True),
    ),
)


def _open_without_hooks(node: Node, nursery: Supervisor) -> Plans:
    items, watcher, delivery = node.get(INBOX).items, node.get(WATCHER), node.get(DELIVERY)
    items.before_yes = BackgroundSnapshots(node.home.undo_dir, nursery).renew_now
    node.get(INBOX).sessions.use_repeats(RepeatRequests(node.get(SAY).delivery))
    nursery.start_soon(node.get(INBOX).sessions.reopen, node.ready)
    consent = ReplyConsent(node.home, node.live, node.get(INBOX).questions)
    node.get(SAY).delivery.ask_consent = consent.ask
    node.live.on_reload(consent.withdraw_if_decided)
    served = ServedPrompts(items, watcher, node.live.current.agent_folders, node.home.gate_dir)
    watcher.extensions.append(served.with_prompt)
    nursery.keep_running("the inbox", served.run)

    async def tell(session: tuple[str, str], text: str) -> bool:
        return await delivery.wake_directly(session, text)  # The terminals replace that function later.

    node.get(HOOKS).observe(SideQuestions(items, nursery, tell).observe)
    conversations = Conversations(watcher.database, watcher, redact)
    plans = Plans(items, watcher, conversations, node.live.current.agent_folders, tell, node.home.gate_dir)
    nursery.keep_running("the inbox", plans.run)
    return plans


ANSWERS_WITHOUT_HOOKS: Feature[Plans] = Feature("the inbox", _open_without_hooks)
