"""The content of a push, as ``page/worker.js`` reads it."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import quote

from hive.redaction.redact import redact
from mesh.base.printable import one_line, truncate
from node.base import replies
from node.inbox.notices import content
from node.inbox.notices.triggers import Notice

PADDED_BYTES = 2_048
"""Size of every message, so that the push service learns nothing from it. RFC 8291 leaves room for 3,993."""


@dataclass(frozen=True, slots=True)
class Message:
    """A notification.

    Attributes:
        view: The view of the page that it opens, such as ``inbox/ID``.
        tag: A later notification with the same tag replaces it; by default its view.
        items: Ids of the inbox items that it is about.
        closes: It only closes the notification with its tag. An older service worker replaces that one without a sound.
    """

    title: str
    text: str
    view: str
    tag: str = ""
    items: frozenset[str] = frozenset()
    closes: bool = False

    def closing(self) -> Message:
        """Return the message that closes this one."""
        return Message("Answered", "", "inbox", self.tag or self.view, closes=True)

    def encode(self, *, short: bool = False) -> bytes:
        """Encode it; the short form, for a service that finds it too large, has no text and no padding."""
        title = truncate(one_line(self.title, 200), 200)
        fields = {"title": title, "view": self.view, "tag": self.tag, "closes": self.closes}
        if not short:
            fields["text"] = truncate(one_line(self.text, 250), 600)
        return json.dumps(fields, ensure_ascii=False).encode().ljust(0 if short else PADDED_BYTES)


CONFIRMATION = Message("Notifications are on", "HiveMesh tells you here when an agent needs you.", "inbox")


def message_of(notice: Notice) -> Message | None:
    """Word a notice; None if it is no news. A delegated agent finishes with its task, any other with its turn."""
    row, title = notice.row, content.headline(notice)
    if items := row.get("items"):
        return _of_items(items)
    is_delegated = bool(row["task"]) and not row.get("terminal")
    if is_delegated != (row["status"] == "ended"):
        return None
    text = content.desktop_text(notice) if row.get("title") else ""
    view = f"sessions/{row['node']}/{quote(str(row['session']), safe='')}"
    # The many tasks of a job must not fill the phone's screen.
    return Message(title, text, view, "delegated" if is_delegated else "")


def _of_items(items: Sequence[replies.InboxItem]) -> Message:
    """Word the first item. A lock screen shows few words, so the text begins with the command or the question."""
    item = items[0]
    title = f"{item['project'] or item['agent'] or 'HiveMesh'} on {item['name']}"
    if len(items) > 1:
        title += f", and {len(items) - 1} more"
    if item["kind"] == "question" or item["form"] == "diff" or not item["command"]:
        text = item["summary"]
    elif item["kind"] in ("permission", "task"):
        text = f"{item['command']} · {item['what']}"
    else:
        text = item["what"]
    ids = frozenset(item["id"] for item in items)
    # Redacted before it is cut, so that no secret is cut in two.
    return Message(title, one_line(redact(text or ""), content.CONTENT_CHARS_MAX), f"inbox/{item['id']}", items=ids)
