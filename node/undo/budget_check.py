"""The time at which the disk budget was last checked, by which a hook notices that no node keeps it."""

from __future__ import annotations

import os

UNCHECKED_MS_MAX = 2 * 3_600_000
"""Time without a check after which a hook makes one. A running node checks at least every hour."""
_MARK = "checked"


def note_check(store: str, now_ms: int) -> None:
    """Note a check, if the store exists and can be written; else the next hook only checks again."""
    try:
        os.close(os.open(f"{store}/{_MARK}", os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600))
        os.utime(f"{store}/{_MARK}", ns=(now_ms * 1_000_000, now_ms * 1_000_000))
    except OSError:
        return


def is_check_due(store: str, now_ms: int) -> bool:
    """Return whether nobody has checked for some time. A new store counts as just checked."""
    try:
        return abs(now_ms - os.lstat(f"{store}/{_MARK}").st_mtime_ns // 1_000_000) >= UNCHECKED_MS_MAX
    except OSError:
        note_check(store, now_ms)
        return False


def check_budget(store: str, setting: int, now_ms: int) -> None:
    """Keep the budget in a hook; ``setting`` is ``disk.bytes_max``. After an error, the next check tries again."""
    note_check(store, now_ms)
    from node.undo.stored_items import keep_budget_alone  # slow to import

    try:
        keep_budget_alone(store, setting, now_ms)
    except OSError:
        return
