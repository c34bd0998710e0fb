"""The soft claims of this machine, with their queue. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from mesh.base.errors import Refused
from node.coordination.claims.claim import REPOSITORY_CLAIMS_MAX, SESSION_CLAIMS_MAX, Claim, HolderKey, holder_key
from node.coordination.claims.paths import TOP, folded
from node.coordination.claims.reported_writes import Write

TOUCH_MS = 600_000
"""Time for which a claim lasts at least after its holder's last write."""


class SoftClaims:
    """Held and queued claims, found by path and by holder.

    Attributes:
        on_event: Called with ``taken`` or ``freed``, the claim and the cause.
        version: Rises with every change.
    """

    def __init__(self) -> None:
        self._claims: dict[str, Claim] = {}
        self._at: dict[str, dict[str, None]] = {}
        """Ids by folded path."""
        self._of: dict[HolderKey, dict[str, None]] = {}
        self._counts: Counter[str] = Counter()
        self._queue: dict[str, None] = {}
        self.on_event: Callable[[str, Claim, str], None] = lambda word, claim, cause: None
        self.version = 0

    def __iter__(self) -> Iterator[Claim]:
        """Iterate over a copy, the oldest claim first."""
        return iter(list(self._claims.values()))

    def __len__(self) -> int:
        """Count the claims."""
        return len(self._claims)

    def get(self, claim_id: str) -> Claim | None:
        """Return the claim with an id."""
        return self._claims.get(claim_id)

    def of(self, holder: HolderKey) -> list[Claim]:
        """List a holder's claims."""
        return [self._claims[one] for one in self._of.get(holder, ())]

    def one_of_each(self) -> list[Claim]:
        """List the last claim of every holder."""
        return [self._claims[next(reversed(ids))] for ids in self._of.values()]

    def reached(self, write: Write) -> list[tuple[Claim, str]]:
        """List the held claims of all work trees whose paths a write reaches, each with that path."""
        parts = folded(write.path).split("/")
        keys = [TOP, *("/".join(parts[: at + 1]) for at in range(len(parts)))]
        if write.below:
            keys += [key for key in self._at if write.path == TOP or key.startswith(f"{keys[-1]}/")]
        found = (self._claims[one] for one in dict.fromkeys(one for key in keys for one in self._at.get(key, ())))
        return [(claim, path) for claim in found if claim.state == "held" and (path := write.reached(claim))]

    def obstacles(self, writes: Iterable[Write], holder: HolderKey) -> list[tuple[Claim, str]]:
        """List the claims of others that stand against some writes in their work tree."""
        return [
            (claim, path)
            for write in writes
            for claim, path in self.reached(write)
            if claim.top == write.top and holder_key(claim.holder) != holder and (holder[-1], path) not in claim.shared
        ]

    def obstacle(self, wanted: Claim) -> tuple[Claim, str] | None:
        """Return the first claim of another that keeps one from being granted."""
        return next(
            iter(
                self.obstacles(
                    (Write(wanted.top, path, below=True) for path in wanted.paths), holder_key(wanted.holder)
                )
            ),
            None,
        )

    def put(self, claim: Claim) -> None:
        """Store a claim, or a new form of it, without any check."""
        if old := self._claims.get(claim.id):
            self._unlink(old)
        self._claims[claim.id] = claim
        for path in claim.paths:
            self._at.setdefault(folded(path), {})[claim.id] = None
        self._of.setdefault(holder_key(claim.holder), {})[claim.id] = None
        self._counts[claim.repository or claim.top] += 1
        if claim.state == "queued":
            self._queue[claim.id] = None
        else:
            self._queue.pop(claim.id, None)
        self.version += 1

    def add(self, claim: Claim, *, others: int = 0) -> None:
        """Store a new claim; at the holder's bound it replaces the automatic one that would end first.

        Args:
            claim: The claim.
            others: Number of the holder's claims that are not in this table.

        Raises:
            Refused: A bound is reached.
        """
        self.make_room(holder_key(claim.holder), others)
        if self._counts[claim.repository or claim.top] >= REPOSITORY_CLAIMS_MAX:
            raise Refused(
                f"this repository has {REPOSITORY_CLAIMS_MAX} claims already",
                reason="limit",
                hint="see them: hivemesh claim list",
            )
        self.put(claim)
        if claim.state == "held":
            self.on_event("taken", claim, "edit" if claim.automatic else "asked")

    def make_room(self, holder: HolderKey, others: int) -> None:
        """See that a holder may have one more claim.

        Raises:
            Refused: It has as many as it may, and asked for all of them.
        """
        if len(self._of.get(holder, ())) + others < SESSION_CLAIMS_MAX:
            return
        oldest = min(
            (claim for claim in self.of(holder) if claim.automatic), key=lambda claim: claim.expires_ms, default=None
        )
        if oldest is None:
            raise Refused(
                f"one holder may have {SESSION_CLAIMS_MAX} claims",
                reason="limit",
                hint="claim folders, or free some: hivemesh claim remove ID",
            )
        self.free([oldest], "limit")

    def touch(self, write: Write, holder: HolderKey, now_ms: int) -> bool:
        """Prolong the holder's claims that a write reaches; returns whether there is one."""
        own = [
            claim for claim, _ in self.reached(write) if claim.top == write.top and holder_key(claim.holder) == holder
        ]
        for claim in own:
            self.put(replace(claim, expires_ms=max(claim.expires_ms, now_ms + TOUCH_MS)))
        return bool(own)

    def free(self, claims: Iterable[Claim], cause: str) -> None:
        """End claims; call :meth:`grant_queued` afterwards."""
        for claim in (found for one in claims if (found := self._claims.pop(one.id, None))):
            self._unlink(claim)
            self._queue.pop(claim.id, None)
            self.version += 1
            if claim.state == "held":
                self.on_event("freed", claim, cause)

    def grant_queued(self, now_ms: int) -> None:
        """Grant the queued claims against which nothing stands any more, the oldest first; their life begins now."""
        for claim in [self._claims[one] for one in self._queue]:
            if self.obstacle(claim) is None:
                self.put(
                    granted := replace(
                        claim, state="held", since_ms=now_ms, expires_ms=now_ms + claim.expires_ms - claim.since_ms
                    )
                )
                self.on_event("taken", granted, "queued")

    def _unlink(self, claim: Claim) -> None:
        for path in {folded(path) for path in claim.paths}:
            del self._at[path][claim.id]
            if not self._at[path]:
                del self._at[path]
        del self._of[holder := holder_key(claim.holder)][claim.id]
        if not self._of[holder]:
            del self._of[holder]
        self._counts -= Counter([claim.repository or claim.top])
