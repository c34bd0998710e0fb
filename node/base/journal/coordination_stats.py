"""Statistics of mail, claims and roles, counted from the rows of ``self events``. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Any

MAIL_STEPS = ("sent", "arrived", "shown", "taken", "done", "expired", "refused", "held")


def coordination_stats(rows: Iterable[Mapping[str, Any]], interrupts: Collection[str]) -> dict[str, Any]:
    """Count the events; shares and times are those of the messages that were sent among them.

    Args:
        rows: Events, oldest first.
        interrupts: The kinds of messages that are interrupts.
    """
    counts: Counter[str] = Counter()
    groups: dict[object, str] = {}
    shown_ms: list[int] = []
    for row in rows:
        event = row["event"]
        counts[event] += 1
        if event == "mail.sent":
            groups[row.get("message")] = (
                "handoffs" if row.get("kind") == "handoff" else "interrupts" if row.get("kind") in interrupts else ""
            )
        if event.startswith("mail.") and row.get("message") in groups:
            counts[f"{groups[row.get('message')]} {event}"] += 1
            shown_ms += [row["took_ms"]] if event == "mail.shown" and "took_ms" in row else []
        counts["exclusive"] += event == "claim.taken" and row.get("mode") == "exclusive"
        if event == "gate.decided" and row.get("source") == "claim":
            counts[f"conflict {row.get('verdict')}"] += 1
    shown_ms.sort()
    times = {
        name: shown_ms[(len(shown_ms) * pct - 1) // 100] if shown_ms else None
        for name, pct in (("shown_median_ms", 50), ("shown_p95_ms", 95))
    }
    return {
        "mail": {step: counts[f"mail.{step}"] for step in MAIL_STEPS} | times,
        "handoffs": {step: counts[f"handoffs mail.{step}"] for step in ("sent", "taken", "done")},
        "interrupts": {step: counts[f"interrupts mail.{step}"] for step in ("sent", "shown", "done")},
        "claims": {word: counts[f"claim.{word}"] for word in ("taken", "freed", "broken")}
        | {"exclusive": counts["exclusive"]},
        "conflicts": {"asked": counts["conflict ask"], "denied": counts["conflict deny"]},
        "roles": {word: counts[f"role.{word}"] for word in ("bound", "freed", "lost")},
    }
