"""Handler of ``spend``."""

from __future__ import annotations

from dataclasses import dataclass

from mesh.base.clock import rfc3339
from mesh.base.errors import Usage
from mesh.base.names import NodeId, base32
from mesh.replica.replica import Replica
from node.base.messages.spend import UNRECORDED
from node.base.operations.call import Call
from node.limits.spend import store
from node.limits.spend.ledger import FleetLedger
from node.limits.spend.remote import Exchange
from node.limits.spend.store import Sum
from node.sessions.transcripts.token_usage import SLOT_MS
from node.sessions.watcher import Watcher

GROUPS = ("project", "node", "model", "day")
SINCE_MS = 7 * 86_400_000
"""Age of the oldest use that counts without ``since_ms``."""


def _merged(sums: list[Sum]) -> list[Sum]:
    found: dict[object, Sum] = {}
    for one in sums:
        old = found.get(one.key, Sum(one.key, 0, 0, frozenset(), 0))
        found[one.key] = Sum(
            one.key,
            old.micro + one.micro,
            old.tokens + one.tokens,
            old.unpriced | one.unpriced,
            old.sessions + one.sessions,
        )
    return list(found.values())


@dataclass(frozen=True, slots=True)
class SpendHandlers:
    """Handler of ``spend``."""

    ledger: FleetLedger
    exchange: Exchange
    replica: Replica
    watcher: Watcher

    async def spend(self, call: Call) -> object:
        """Sum up the use of all own machines; for an agent, that of its project."""
        by, ledger = call.optional_text("by") or "project", self.ledger
        if by not in GROUPS:
            raise Usage(f"by must be one of {', '.join(GROUPS)}")
        since_ms = call.optional_integer("since_ms", low=0, high=1 << 46)
        since_ms = (ledger.clock().wall_ms - SINCE_MS if since_ms is None else since_ms) // SLOT_MS * SLOT_MS
        project = call.agent.project if call.agent else None
        call.check_read(project, "this use")
        await ledger.book()
        await self.exchange.fetch_unlinked_now()
        sums = [one for one in _merged(ledger.sums(by, since_ms, project)) if one.micro or one.tokens or one.unpriced]
        sums.sort(key=lambda one: (0, 0, one.key) if by == "day" else (-one.micro, -one.tokens, one.key))
        unpriced, unheard = sorted({model for one in sums for model in one.unpriced}), self.exchange.unheard_members()
        reading = ["transcripts are still being read here, so some use is missing"] if self.watcher.progress else []
        warnings = [*ledger.prices.warnings, *filter(None, [ledger.trouble]), *reading]
        if UNRECORDED in unpriced:
            warnings.append("some use is not recorded: a transcript is missing, has only a total, or cannot be read")
        return {
            "since": rfc3339(since_ms),
            "today": ledger.calendar.day_of(ledger.clock().wall_ms // SLOT_MS).isoformat(),
            "by": by,
            "project": project,
            "total_usd": sum(one.micro for one in sums) / 1_000_000,
            "approximate": bool(unpriced or unheard or ledger.trouble or reading),
            "tokens": sum(one.tokens for one in sums),
            "rows": [
                {
                    "key": self._key(by, one),
                    "usd": one.micro / 1_000_000,
                    "tokens": one.tokens,
                    "sessions": one.sessions,
                    "approximate": bool(one.unpriced),
                }
                for one in sums
            ],
            "limits": ledger.limits(project),
            "unpriced": [model for model in unpriced if model != UNRECORDED],
            "unheard": sorted(one.name for one in unheard),
            "prices_of": ledger.prices.table.dated,
            "prices_file": str(ledger.prices.path),
            "warnings": warnings,
        }

    def _key(self, by: str, one: Sum) -> str:
        if by != "node":
            return one.key or "unknown"
        member = self.replica.me if one.key == store.HERE else self.replica.member(NodeId(one.key))
        return member.name if member else base32(one.key)[:8]

    def warnings(self) -> tuple[str, ...]:
        """Name the wrong lines of the price file, and whatever keeps use from being counted."""
        self.ledger.check_prices()
        return (*self.ledger.prices.warnings, *self.ledger.troubles.values())
