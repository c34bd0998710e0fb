"""Quarantine of flaky tests: proposed after three times in 14 days, and in force only after a person's yes.

It never turns a red check green, since a runner that stops at a failure has not run the rest. It gives the check more
runs.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from mesh.base.db import Connection, Database
from node.jobs.history import store
from node.jobs.history.store import DAY_MS, Origin
from node.jobs.state.events import QUARANTINE_RUNS

FLAKY_TIMES = 3
FLAKY_DAYS = 14
QUARANTINE_DAYS = 30
"""Days for which a yes holds; after a no the test is not proposed for as long."""
PROPOSED_MAX = 5
"""Proposals that are open at one time; further ones follow as these are answered."""

Propose = Callable[[str, str, str, str, Callable[[bool], Awaitable[str]]], Awaitable[object]]
"""Opens an inbox item from its key, title, text and project, and the function that applies the answer."""

_TEXT = (
    f"It failed and then passed on the same files {FLAKY_TIMES} times within {FLAKY_DAYS} days.\n"
    f"If you allow this, then for {QUARANTINE_DAYS} days a check in which only quarantined tests fail runs up to "
    f"{QUARANTINE_RUNS} times, "
    "instead of twice, before it counts against a step. The test still has to pass, and nothing in the repository "
    "changes."
)


class Quarantine:
    """The flaky tests of all repositories."""

    def __init__(self, database: Database, propose: Propose, now_ms: Callable[[], int]) -> None:
        self._database, self._propose, self._now_ms = database, propose, now_ms
        self._open: set[tuple[str, str]] = set()

    def covers(self, origin: Origin, tests: Sequence[str]) -> bool:
        """Return whether there are tests, and all are in quarantine."""
        known = self._database.read(_current, repository=origin.repository, now_ms=self._now_ms())
        return bool(tests) and all(known.get(test) == "quarantined" for test in tests)

    async def review(self, origin: Origin) -> None:
        """Propose the tests of a repository that were flaky often enough."""
        now_ms = self._now_ms()

        def mark(connection: Connection) -> None:
            known = _current(connection, origin.repository, now_ms)
            for test, count in Counter(
                store.flaky_tests(connection, origin.repository, now_ms - FLAKY_DAYS * DAY_MS)
            ).items():
                if count >= FLAKY_TIMES and test not in known:
                    store.put_test(connection, origin.repository, test, origin.project, "proposed", now_ms)

        await self._database.write(mark)
        await self.open_proposals()

    async def open_proposals(self) -> None:
        """Put the stored proposals into the inbox."""
        since_ms = self._now_ms() - QUARANTINE_DAYS * DAY_MS
        for repository, test, project in self._database.read(
            store.proposed_tests, since_ms=since_ms, count=PROPOSED_MAX
        ):
            if len(self._open) < PROPOSED_MAX and (repository, test) not in self._open:
                settle = partial(self._settle, repository, test, project)
                self._open.add((repository, test))
                await self._propose(
                    f"quarantine {repository} {test}",
                    f"quarantine the flaky test {test}",
                    f"{test}\n{_TEXT}",
                    project,
                    settle,
                )

    async def _settle(self, repository: str, test: str, project: str, is_allowed: bool) -> str:
        state = "quarantined" if is_allowed else "denied"
        await self._database.write(
            store.put_test, repository=repository, test=test, project=project, state=state, now_ms=self._now_ms()
        )
        self._open.discard((repository, test))
        await self.open_proposals()
        return f"{test} is {'in quarantine' if is_allowed else 'not proposed again'} for {QUARANTINE_DAYS} days"


def _current(connection: Connection, repository: str, now_ms: int) -> dict[str, str]:
    return store.tests(connection, repository, now_ms - QUARANTINE_DAYS * DAY_MS)
