"""The content of a push, as ``page/worker.js`` reads it."""

from __future__ import annotations

import json
from dataclasses import dataclass
from urllib.parse import quote

from mesh.base.printable import one_line, truncate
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
    """

    title: str
    text: str
    view: str
    tag: str = ""
    items: frozenset[str] = frozenset()

    def encode(self, *, short: bool = False) -> bytes:
        """Encode it; the short form, for a service that finds it too large, has no text and no padding."""
        fields = {"title": truncate(one_line(self.title, 200), 200), "view": self.view, "tag": self.tag}
        if not short:
            fields["text"] = truncate(one_line(self.text, 250), 600)
        return json.dumps(fields, ensure_ascii=False).encode().ljust(0 if short else PADDED_BYTES)


CONFIRMATION = Message("Notifications are on", "HiveMesh tells you here when an agent needs you.", "inbox")


def message_of(notice: Notice) -> Message | None:
    """Word a notice; None if it is no news. A delegated agent finishes with its task, any other with its turn."""
    row, title = notice.row, content.headline(notice)
    if items := row.get("items"):
        ids = frozenset(item["id"] for item in items)
        return Message(title, content.desktop_text(notice), f"inbox/{items[0]['id']}", items=ids)
    is_delegated = bool(row["task"]) and not row.get("terminal")
    if is_delegated != (row["status"] == "ended"):
        return None
    text = content.desktop_text(notice) if row.get("title") else ""
    view = f"sessions/{row['node']}/{quote(row['session'], safe='')}"
    # The many tasks of a job must not fill the phone's screen.
    return Message(title, text, view, "delegated" if is_delegated else "")
