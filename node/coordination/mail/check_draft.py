"""Checks of what a sender chooses, and the removal of secrets from it."""

from __future__ import annotations

import re

from hive.redaction.redact import redact_secrets
from mesh.base.errors import Usage
from node.base.agents.transcript import encodable, fit
from node.base.messages.mail import DATA_BYTES_MAX, FILE_BYTES_MAX
from node.coordination.mail.message import ANSWER, KINDS, NOTICE, TTL_MS, Draft
from node.coordination.roles.proven_caller import PERSON, SUPERVISOR

ID_PATTERN = re.compile(r"[a-z2-7]{1,26}")
DEDUPE_BYTES_MAX = 128
"""Bytes of a ``dedupe`` key; a longer one is a usage error."""
CHOICES = {
    "kind": (*KINDS, ANSWER, NOTICE),
    "when": ("now", "turn", "idle", "person"),
    "priority": ("high", "normal", "low"),
}


def id_prefix(text: str) -> str:
    """Return the id of a message, or its start, as it is stored.

    Raises:
        Usage: No id looks like that.
    """
    if not ID_PATTERN.fullmatch(prefix := text.strip().lower()):
        raise Usage("this is not the id of a message", hint="see hivemesh mail --peek")
    return prefix


def clean_text(text: str, what: str, bytes_max: int) -> str:
    """Return a text without its secrets, because it goes into another agent's prompt.

    Raises:
        Usage: It is too long or not Unicode.
    """
    if encodable(text) != text or "\0" in text:
        raise Usage(f"the {what} is not valid UTF-8 text")
    if len(text.encode()) > bytes_max:
        raise Usage(
            f"the {what} is longer than {bytes_max // 1024} KiB",
            hint="commit it or use hivemesh terminal put, and send its name",
        )
    return fit(redact_secrets(text), bytes_max)


def check_draft(draft: Draft) -> None:
    """Raise ``Usage`` for a draft that cannot be sent."""
    for name, choices in CHOICES.items():
        if getattr(draft, name) not in choices:
            raise Usage(f"{name} must be one of {', '.join(KINDS if name == 'kind' else choices)}")
    if not draft.text.strip():
        raise Usage("the message is empty")
    if len(draft.text) > FILE_BYTES_MAX:
        clean_text(draft.text, "message", FILE_BYTES_MAX)
    if draft.any and (draft.to is None or draft.to.role in ("", PERSON, SUPERVISOR)):
        raise Usage("--any needs a role that sessions can hold")
    if not 0 < draft.ttl_ms <= TTL_MS:
        raise Usage(f"a message lives at most {TTL_MS // 86_400_000} days")
    for name, text, most in (
        ("dedupe", draft.dedupe, DEDUPE_BYTES_MAX),
        ("the data of this kind", draft.data, DATA_BYTES_MAX),
    ):
        if encodable(text) != text or len(text.encode()) > most:
            raise Usage(f"{name} must be text of at most {most} bytes")
