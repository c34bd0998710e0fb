"""Publisher for requests that can outlive the node: writes their records and their rows in the journal."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

from mesh.base.errors import MeshError
from mesh.base.names import base32
from mesh.base.ports import Member
from node.base.journal.journal import Journal
from node.base.messages.tasks import AnswerBody, WaitingBody
from node.inbox.history import answer_fields, item_fields
from node.inbox.records import WaitingRecords


class Publisher:
    """Publishes the requests of one source, and records the start and the end of each once."""

    def __init__(self, records: WaitingRecords, journal: Journal) -> None:
        self._records = records
        self._journal = journal
        self._unanswered: dict[bytes, dict[str, object]] = {}

    async def publish(self, body: WaitingBody, more_fields: Mapping[str, object]) -> None:
        """Publish a request, or publish it again before its record expires; ``more_fields`` go into its rows."""
        if not self._records.is_open(body.request):
            fields = self._unanswered[body.request] = {**item_fields(body), **more_fields}
            # An earlier run of the node may have written the row.
            if not self._journal.latest("inbox.asked", since_ms=body.since_ms, id=base32(body.request)):
                self._journal.record("inbox.asked", **fields)
        await self._records.publish(body)

    async def withdraw(self, request: bytes, *, timed_out: bool) -> None:
        """Withdraw a request on all machines; one without an answer is recorded as expired."""
        if (fields := self._unanswered.pop(request, None)) is not None:
            self._journal.record("inbox.expired", **fields, reason="timed_out" if timed_out else "withdrawn")
        await self._records.withdraw(request)

    @asynccontextmanager
    async def answering(self, answer: AnswerBody, answerer: Member, task: bytes) -> AsyncIterator[None]:
        """Record an answer once the block has applied it; after a ``MeshError`` the request stays unanswered."""
        # Taken out first, because the withdrawal that follows from the answer would else be recorded as an expiry.
        fields = self._unanswered.pop(answer.request, {"id": base32(answer.request), "task": base32(task)})
        try:
            yield
        except MeshError:
            self._unanswered[answer.request] = fields
            raise
        self._journal.record("inbox.answered", **fields, **answer_fields(answer, answerer))
        await self._journal.flush()
