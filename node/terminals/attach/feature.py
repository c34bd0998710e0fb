"""Declaration of ``terminal attach`` and ``terminal type``."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from node.base import replies
from node.base.agents.prompt_text import Author, prompt_for
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_ATTACH
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.sessions.delivery.service import Key
from node.sessions.feature import DELIVERY, SAY, WATCHER
from node.terminals.attach.handlers import AttachHandlers, find_tty
from node.terminals.attach.prompts import PromptWatch
from node.terminals.attach.server import AttachServer
from node.terminals.attach.typist import TerminalTypist, send_message
from node.terminals.attach.wire import Connector
from node.terminals.feature import HOST, KEY_GUARD, PANES, TERMINALS


def _open(node: Node, nursery: Supervisor) -> AttachHandlers:
    guard, hooks = node.get(KEY_GUARD), node.get(HOOKS)
    server = AttachServer(node.get(PANES), guard, node.home.run_dir)
    prompts = PromptWatch(guard, partial(find_tty, node))
    hooks.observe(prompts.observe)
    hooks.observe_unanswered(prompts.unanswered)
    delivery = node.get(DELIVERY)
    delivery.wake_directly = partial(_wake, node, delivery.wake_directly)
    node.get(SAY).delivery.use_typist(TerminalTypist(node.get(TERMINALS), node.get(HOST).server, guard))
    return AttachHandlers(node, server, Connector(node.get(TERMINALS), node.channels, server.serve))


async def _wake(node: Node, outside: Callable[[Key, str], Awaitable[bool]], key: Key, text: str) -> bool:
    """Wake an agent through its terminal where its own way is of no use.

    A server started on a sandbox's home would obey what the sandbox wrote. After an interruption, such as a denied
    prompt, Codex does not read its queue.
    """
    agent, session = key
    text = prompt_for(agent, text, Author.OTHER)
    was_interrupted = any(one.body.session == session and one.turn_unfinished for one in node.get(WATCHER).listed())
    for one in node.get(TERMINALS).local():
        if one.alive and one.session == session and (one.sandboxed or (one.agent == agent and was_interrupted)):
            await send_message(node.get(KEY_GUARD), await node.get(HOST).server.pane(one.id), text)
            return True
    return await outside(key, text)


ATTACH: Feature[AttachHandlers] = Feature(
    "terminals",
    _open,
    operations=(
        Operation(replies.TERMINAL_ATTACH, "attach", agents="refused"),
        Operation("terminal.type", "type_text", agents="refused", shows_presence=True),
    ),
    serves={PURPOSE_ATTACH: "server.serve_channel"},
)
