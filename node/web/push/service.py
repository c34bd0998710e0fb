"""Keeps the phones' subscriptions, and sends each phone its notifications in order."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, field
from typing import Any

import msgspec
import trio

from mesh.base.errors import OurFault, Refused
from node.base.config.gate_rules import Rule
from node.base.features import Node
from node.base.storage.state_file import StateFile
from node.base.supervisor import Supervisor
from node.base.wakeup import Wakeup
from node.inbox.feature import INBOX
from node.inbox.notices.feature import NOTICES
from node.inbox.notices.triggers import Notice, Trigger
from node.web.feature import WEB
from node.web.push.message import CONFIRMATION, Message, message_of
from node.web.push.send import Subscription, new_key, public_addresses, public_key, send, subscription_untrusted
from node.web.route import Request

LIFE_S = 3_600
"""Time in which a notification must reach its phone; then this machine or the push service drops it."""
WAITING_MAX = 16
"""Notifications that wait for one phone; a further one replaces the oldest."""
GAP_S = 1.0
"""Shortest time between two posts for one phone. It doubles after each failure."""
GAP_S_MAX = 300.0
DESK_S = 30
"""Seconds for which an item waits for an answer at the desk, before phones are notified."""
LOOK_S = 3.0
"""Seconds between two looks at whether the items of a shown notification still wait."""


def _trigger(condition: str, value: str, wait_s: int) -> Trigger:
    trigger = Trigger(Rule("when", {condition: value, "for": f"{wait_s}s", "then": "push"}, ""))
    trigger.background_wait_s = 0  # A turn that has left a server running may have ended with a question.
    return trigger


_NEEDS_YOU = (_trigger("inbox", "any", DESK_S),)
_FINISHED = (_trigger("status", "your_turn", 2), _trigger("status", "ended", 2))


@dataclass(frozen=True, slots=True)
class _Stored:
    """This machine's private key, and the subscriptions by the id of their phone's token.

    Attributes:
        ended: The phones whose subscription the push service has ended.
    """

    key: str = field(repr=False)
    phones: Mapping[str, Subscription]
    ended: tuple[str, ...] = ()


def _encode(stored: _Stored) -> dict[str, Any] | None:
    return asdict(stored) if stored.phones or stored.ended else None


@dataclass(slots=True)
class _Outbox:
    """The messages that wait for one phone, each with the end of its life, and the time of the next post.

    Attributes:
        shown: The last messages about items that the phone has got, which are closed when those are answered.
    """

    messages: deque[tuple[Message, float]] = field(default_factory=lambda: deque(maxlen=WAITING_MAX))
    shown: deque[Message] = field(default_factory=lambda: deque(maxlen=WAITING_MAX))
    next_s: float = 0.0
    is_sending: bool = False
    failure: str | None = None


class WebPush:
    """Handles the routes below ``/api/push``, and takes the notices for phones."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        self._nursery = nursery
        self._tokens = node.get(WEB).handlers.tokens
        self._notices = node.get(NOTICES)
        self._items = node.get(INBOX).handlers.listed
        self._outboxes: dict[str, _Outbox] = {}
        self._has_shown = Wakeup()
        path = str(node.home.tokens_dir / "push.json")
        self._file = StateFile(path, _Stored(new_key(), {}), lambda fields: msgspec.convert(fields, _Stored), _encode)
        node.warnings.append(self.warnings)
        nursery.keep_running("push notifications", self.run)
        nursery.keep_running("push notifications", self.run_closing)

    async def run(self) -> None:
        """Forget the subscription of each phone that is removed, until cancelled."""
        while True:
            changed = self._tokens.changed.next()
            await self._keep(lambda id_, _: id_ in self._names())
            self._outboxes = {id_: self._outboxes[id_] for id_ in self._names() if id_ in self._outboxes}
            await changed.wait()

    async def run_closing(self) -> None:
        """Close each notification whose items have been answered, until cancelled."""
        while True:
            while not any(outbox.shown for outbox in self._outboxes.values()):
                await self._has_shown.wait()
            await trio.sleep(LOOK_S)
            waiting = self._waiting()
            for id_, outbox in self._outboxes.items():
                for message in [message for message in outbox.shown if message.items.isdisjoint(waiting)]:
                    outbox.shown.remove(message)
                    self._queue(id_, message.closing())

    def _waiting(self) -> set[str]:
        items: list[Any] = self._items()
        return {part["id"] for item in items for part in (item, *(item["covers"] or ()))}

    def warnings(self) -> list[str]:
        """Name the phones whose last notification failed."""
        failures = {id_: outbox.failure for id_, outbox in self._outboxes.items()}
        for id_ in self._file.state.ended:
            failures[id_] = "its subscription has ended; to renew it, open the page on the phone"
        return [
            f"the last notification to the phone {name} failed: {failures[id_]}"
            for id_, name in self._names().items()
            if failures.get(id_)
        ]

    async def show(self, request: Request) -> object:
        """Describe a phone's subscription, without its secrets."""
        found = self._file.state.phones.get(request.token.id)
        return {
            "key": public_key(self._file.state.key),
            "service": found.host if found else None,
            "finished": found is not None and found.finished,
        }

    async def subscribe(self, request: Request) -> object:
        """Store a phone's subscription, and confirm a new one by a notification, unless it is only renewed."""
        id_, fields = request.token.id, dict(request.args)
        is_renewed = fields.pop("renewed", False)
        new = subscription_untrusted(**fields)
        await public_addresses(new.host)
        old = self._file.state.phones.get(id_)
        # A browser that was paired twice must not be notified twice.
        await self._keep(lambda _, endpoint: endpoint != new.endpoint, {id_: new})
        if old is None or old.endpoint != new.endpoint:
            if not is_renewed:
                self._queue(id_, CONFIRMATION)
            elif outbox := self._outboxes.get(id_):
                outbox.failure = None
        return await self.show(request)

    async def unsubscribe(self, request: Request) -> object:
        """End a phone's subscription."""
        await self._keep(lambda id_, _: id_ != request.token.id)
        if outbox := self._outboxes.get(request.token.id):
            outbox.failure = None
        return await self.show(request)

    def _names(self) -> dict[str, str]:
        return {token.id: token.name for token in self._tokens.listed("device")}

    async def _keep(
        self, stays: Callable[[str, str], bool], added: Mapping[str, Subscription] | None = None, *, ended: str = ""
    ) -> None:
        """Keep the phones that ``stays`` accepts by id and endpoint; the one with the id ``ended`` gets a warning."""

        def change(old: _Stored) -> _Stored:
            phones = {id_: phone for id_, phone in old.phones.items() if stays(id_, phone.endpoint)} | dict(added or {})
            warned = {id_ for id_ in (*old.ended, ended) if id_ and id_ not in phones and stays(id_, "")}
            return _Stored(old.key, phones, tuple(sorted(warned)))

        await self._file.change(change, if_changed=True)
        phones = self._file.state.phones.values()
        finished = _FINISHED if any(one.finished for one in phones) else ()
        self._notices.push_by((*_NEEDS_YOU, *finished) if phones else (), self._take)

    def _take(self, notice: Notice) -> None:
        if message := message_of(notice):
            for id_, subscription in self._file.state.phones.items():
                if message.items or subscription.finished:
                    self._queue(id_, message)

    def _queue(self, id_: str, message: Message) -> None:
        outbox = self._outboxes.setdefault(id_, _Outbox())
        outbox.messages.append((message, trio.current_time() + LIFE_S))
        if not outbox.is_sending:
            outbox.is_sending = True
            self._nursery.start_soon(self._drain, id_, outbox)

    async def _drain(self, id_: str, outbox: _Outbox) -> None:
        try:
            while outbox.messages:
                await self._deliver(id_, outbox, *outbox.messages.popleft())
        finally:
            outbox.is_sending = False

    async def _deliver(self, id_: str, outbox: _Outbox, message: Message, until_s: float) -> None:
        """Post a message until the service takes or refuses it, or it is no longer news."""
        short, gap_s = False, GAP_S
        while True:
            await trio.sleep_until(outbox.next_s)
            subscription, life_s = self._file.state.phones.get(id_), round(until_s - trio.current_time())
            is_answered = message.items and message.items.isdisjoint(self._waiting())
            if subscription is None or id_ not in self._names() or life_s <= 0 or is_answered:
                return
            status, pause_s = None, 0.0
            try:
                body = message.encode(short=short)
                status, pause_s, reason = await send(subscription, self._file.state.key, body, life_s)
                refusal = f"{subscription.host} answered with status {status}: {reason}".removesuffix(": ")
                outbox.failure = None if 200 <= status < 300 else refusal
            except (OurFault, Refused) as error:
                outbox.failure = error.message
            if outbox.failure is None and message.items and subscription.takes_silent_pushes:
                outbox.shown.append(message)
                self._has_shown.set()
            outbox.next_s = trio.current_time() + max(gap_s, pause_s)
            gap_s = min(2 * gap_s, GAP_S_MAX)
            if status in (404, 410):
                await self._forget(id_, subscription.endpoint)
                outbox.failure = None
                return
            if status == 413 and not short:
                short = True
            elif status is not None and status != 429 and status < 500:
                return

    async def _forget(self, id_: str, endpoint: str) -> None:
        await self._keep(lambda _, other: other != endpoint, ended=id_)
