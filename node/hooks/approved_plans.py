"""Plans that were approved in the inbox while the agent's own dialog stayed open, as empty files.

A yes in that dialog would start the work again, so the hook refuses its prompt, once for each approval.
"""

from __future__ import annotations

import time
from contextlib import suppress
from pathlib import Path

from node.base.storage.checksummed import digest

FOLDER = "approved-plans"
PLANS_MAX = 200
"""Plans that are remembered; the oldest is dropped for a further one."""
REFUSAL = (
    "HiveMesh refused this prompt: the plan was already approved in the inbox, and its work has begun. "
    "Words that you typed into the dialog were not sent. To have the plan carried out again, ask for that now."
)


def note_approval(gate_dir: str, session: str, plans: list[str]) -> None:
    """Remember an approval, with the session's earlier plans: the dialog keeps the first one. Raises OSError."""
    folder = Path(gate_dir, FOLDER)
    folder.mkdir(0o700, parents=True, exist_ok=True)
    for plan in plans[-PLANS_MAX // 10 :] or [""]:
        (folder / f"{time.time_ns():020}-{digest(session)}-{digest(plan.strip())}").touch(0o600, exist_ok=False)
    for old in sorted(folder.iterdir())[:-PLANS_MAX]:
        old.unlink(missing_ok=True)


def take_approval(gate_dir: str, session: str, plan: str = "") -> bool:
    """Forget the approval of a session, or with ``plan`` that of this text; returns whether there was one."""
    folder, owner = Path(gate_dir, FOLDER), digest(session)
    if plan:
        newest = max(folder.glob(f"*-{digest(plan.strip())}"), default=None)
        owner = newest.name.split("-")[1] if newest else ""
    was_taken = False
    for path in folder.glob(f"*-{owner}-*"):
        with suppress(OSError):  # An approval that cannot be forgotten must not refuse for ever.
            path.unlink()
            was_taken = True
    return was_taken
