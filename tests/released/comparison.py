"""Compares the JSON that a released version printed with the checkout's."""

from __future__ import annotations

from collections.abc import Collection


def lost(before: object, now: object, where: str = "", *, changing: Collection[str] = ()) -> list[str]:
    """Name what is gone or different; an added field is no loss, and neither is another wording or another value of a
    ``changing`` field.
    """
    if isinstance(before, dict) and isinstance(now, dict):
        same = [name for name in before if name not in ("detail", "score") and not (name in changing and name in now)]
        return [
            found
            for name in same
            for found in lost(before[name], now.get(name, "nothing"), f"{where}/{name}", changing=changing)
        ]
    if isinstance(before, list) and isinstance(now, list):
        # A later version may offer more, but all that was offered stays, in its order.
        if where.endswith("/choices"):
            now = [one for one in now if one in before]
        elif where.endswith("/actions"):
            now = [one for one in now if one["do"] in {old["do"] for old in before}]
    if isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        return [
            found
            for number, pair in enumerate(zip(before, now, strict=True))
            for found in lost(*pair, f"{where}/{number}", changing=changing)
        ]
    return [] if before == now else [f"{where}: {before!r} is {now!r}"]
