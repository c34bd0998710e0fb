"""Decides when ``when inbox=`` lines fire, from the rows of ``inbox`` and the time.

Each item is told once for each line. Items that are due together share one notice, so that an agent which opens many
cannot flood a phone. The times in a row come from another machine's clock, and are not used.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from fnmatch import fnmatchcase

from node.base import replies
from node.base.config.project_names import names_of
from node.inbox.notices.triggers import REMEMBERED_MAX, Notice, Sent, Trigger

GAP_S = 10.0
"""Shortest time between two notices of one line."""
LOOK_S = 5.0
"""Longest time between two looks at the inbox, because an item that is not published reports no change."""


def _holds(trigger: Trigger, item: replies.InboxItem) -> bool:
    pairs = trigger.pairs
    return pairs["inbox"] in ("any", item["kind"]) and all(
        item[name] is not None and any(fnmatchcase(one, pairs[name]) for one in names_of(item[name] or ""))
        for name in ("project", "agent")
        if name in pairs
    )


class ItemSchedule:
    """The items that wait for their notice.

    Args:
        sent: The notices that were sent, which is shared with the lines for sessions; receives further ones.

    Attributes:
        next_s: Time on the steady clock for the next look.
    """

    def __init__(self, sent: dict[str, Sent]) -> None:
        self.next_s = math.inf
        self._sent = sent
        self._due_s: dict[str, float] = {}
        self._quiet_s: dict[str, float] = {}

    def look(
        self, triggers: Sequence[Trigger], items: list[replies.InboxItem], sessions: list[replies.Session], now_s: float
    ) -> list[Notice]:
        """Return the notices that are due; they count as sent. An item waits while somebody types in its session's
        terminal.
        """
        typing = {(row["node"], row["session"]) for row in sessions if row["typing"]}
        known, self._due_s, self.next_s = self._due_s, {}, now_s + LOOK_S if triggers else math.inf
        self._quiet_s = {line: until_s for line, until_s in self._quiet_s.items() if until_s > now_s}
        notices = []
        for trigger in triggers:
            due: dict[str, replies.InboxItem] = {}
            for item in items:
                key = f"{trigger.id} {item['node']} {item['id']}"
                # A limit's item may arrive after one for which it stands.
                covered = (f"{trigger.id} {one['node']} {one['id']}" for one in item.get("covers") or ())
                if any(one in self._sent for one in covered):
                    self._sent.setdefault(key, Sent(0, 1))
                if key in self._sent:
                    self._sent[key] = self._sent.pop(key)  # The last ones are forgotten last.
                elif item["reachable"] and _holds(trigger, item):
                    self._due_s[key] = known.get(key, now_s + trigger.wait_s)
                    if (due_s := max(self._due_s[key], self._quiet_s.get(trigger.id, now_s))) > now_s:
                        self.next_s = min(self.next_s, due_s)
                    elif (item["node"], item["session"]) not in typing:
                        due[key] = item
            if due:
                self._quiet_s[trigger.id] = now_s + GAP_S
                self._sent.update(dict.fromkeys(due, Sent(0, 1)))
                notices.append(Notice(trigger, {"items": list(due.values())}))
        while len(self._sent) > REMEMBERED_MAX:
            del self._sent[next(iter(self._sent))]
        return notices
