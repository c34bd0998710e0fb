"""The supervisor: keeps an error in one task, request or optional service from ending the node.

An unforeseen error is logged and named in ``status``, and a service is started again after it. The mesh, the journal
and the task runner are not supervised: the node cannot go on without them.
"""

from __future__ import annotations

import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from functools import partial
from typing import Any, NoReturn, TypeVarTuple

import trio

from mesh.base.errors import MeshError, OurFault, Unreachable, mesh_error_in
from mesh.base.recent import put_newest
from node.base.home.preflight import sql_fault_in
from node.base.system.build import is_replaced

Ts = TypeVarTuple("Ts")

RETRY_S = 1.0
"""Pause before a failed service starts again; it doubles with each failure in a row."""
RETRY_S_MAX = 300.0
"""Longest such pause; a service that has run for so long counts as mended."""
WARNED_S = 3600.0
"""Time for which ``status`` names a failure."""
WARNED_MAX = 8
"""Failed parts that ``status`` names; those whose last failure is oldest make room."""
REPORT_HINT = "to report it: hivemesh self debug"
REPLACED = "HiveMesh's files were replaced or deleted under the running node"
RESTART_HINT = "restart the node: hivemesh down, then hivemesh up -d"

_log = logging.getLogger(__name__)


class RecentFailures:
    """The failures of one node, for ``status``."""

    def __init__(self) -> None:
        self._latest: dict[str, tuple[float, int, str]] = {}

    def note(self, what: str, why: str) -> int:
        """Count a failure of a part, and return the number of its recent ones."""
        now_s = time.monotonic()
        at_s, count, before = self._latest.get(what, (now_s, 0, why))
        count = count + 1 if why == before and now_s - at_s < WARNED_S else 1
        put_newest(self._latest, what, (now_s, count, why), WARNED_MAX)
        return count

    def warnings(self) -> tuple[str, ...]:
        """Name each part that failed lately; if the program's files were replaced, only that, since it is the likely
        cause.
        """
        if is_replaced():
            return (f"{REPLACED}, so some features fail; {RESTART_HINT}",)
        recent = (
            (what, count, why)
            for what, (at_s, count, why) in self._latest.items()
            if time.monotonic() - at_s < WARNED_S
        )
        return tuple(
            f"{what} failed {'once' if count == 1 else f'{count} times'} lately: {why}" for what, count, why in recent
        )


_recent: ContextVar[RecentFailures | None] = ContextVar("recent", default=None)


@contextmanager
def collect_failures() -> Iterator[RecentFailures]:
    """Collect the failures of the block, and of the tasks and threads that it starts."""
    token = _recent.set(recent := RecentFailures())
    try:
        yield recent
    finally:
        _recent.reset(token)


def _warn(what: str, error: MeshError) -> int:
    recent = _recent.get()
    return 1 if recent is None else recent.note(what, error.message_and_hint)


def require_own_files() -> None:
    """Refuse to load a feature whose files belong to another version than the running code.

    Raises:
        OurFault: The program's files were replaced.
    """
    if is_replaced():
        raise OurFault(REPLACED, reason="files_replaced", hint=RESTART_HINT)


def unfilled(*args: object) -> NoReturn:
    """Refuse an action. It is the default of each slot that guards a limit or a right, until its feature fills it."""
    raise OurFault("a limit or right cannot be checked, since a part of the node has not started", reason="unguarded")


def _leaves(error: BaseException) -> list[BaseException]:
    return (
        [leaf for inner in error.exceptions for leaf in _leaves(inner)]
        if isinstance(error, BaseExceptionGroup)
        else [error]
    )


def report_bug(what: str, error: BaseException) -> OurFault:
    """Log an unforeseen error with its traceback, and name it for users by its class alone, since its text may hold
    secrets.
    """
    leaves = _leaves(error)
    error = next((one for one in leaves if _foreseen(one) is None), leaves[0])
    if is_replaced():  # Old and new code have met, which is no bug.
        _log.warning("%s failed (%s), and the node's files were replaced", what, type(error).__name__)
        return OurFault(REPLACED, reason="files_replaced", hint=RESTART_HINT)
    fault = OurFault(f"an unexpected error of HiveMesh ({type(error).__name__})", hint=REPORT_HINT)
    # The 1st, 2nd, 4th... time, so that repetitions do not push all else out of the log.
    if _warn(what, fault).bit_count() == 1:
        _log.error("%s failed unexpectedly", what, exc_info=error)
    return fault


def explain(what: str, error: BaseException) -> MeshError:
    """Return the error for the one who asked for an operation; an unforeseen one is reported."""
    if (known := mesh_error_in(error)) is not None:
        return known
    if (known := sql_fault_in(error)) is not None:
        _log.error("%s failed: %s", what, known.message)
        return known
    bug = report_bug(what, error)
    return (
        bug
        if bug.reason == "files_replaced"
        else OurFault(
            f"{what} failed because of an error in the node", hint="see its log; hivemesh doctor shows the file"
        )
    )


def _foreseen(error: BaseException) -> MeshError | None:
    if isinstance(error, OSError):
        return OurFault(error.strerror or type(error).__name__)
    return error if isinstance(error, MeshError) else sql_fault_in(error)


@dataclass(slots=True)
class Failure:
    """Outcome of a contained block.

    Attributes:
        error: The error that ended the block, in words for users.
        is_unforeseen: It is none of ours, of the system or of a database.
    """

    error: MeshError | None = None
    is_unforeseen: bool = False


@contextmanager
def contained(what: str, *, but: tuple[type[Exception], ...] = ()) -> Iterator[Failure]:
    """Log any error of a block, and continue after it; a cancellation is passed on.

    Args:
        what: The subject in the log and in ``status``, such as ``task ID``.
        but: Errors that the caller handles itself.
    """
    failure = Failure()
    try:
        yield failure
    except but:
        raise
    except BaseException as raised:
        errors, others = (raised if isinstance(raised, BaseExceptionGroup) else BaseExceptionGroup("", [raised])).split(
            Exception
        )
        if errors is None:
            raise
        if all(known := [_foreseen(one) for one in _leaves(errors)]):
            failure.error = known[0]
            _log.warning("%s: %s", what, "; ".join(map(str, _leaves(errors))))
        else:
            failure.error, failure.is_unforeseen = report_bug(what, errors), True
        if others is not None:
            raise others from None


async def run_supervised(name: str, service: Callable[[*Ts], Awaitable[object]], *args: *Ts) -> None:
    """Run a service until it returns, and start it again after each error.

    So it must set up and release by itself all that lasts for one run, such as the note that a child task is at work.

    Args:
        name: The subject in the log and in ``status``.
        service: Is called anew for each run.
        args: Its arguments, which must outlast a run.
    """
    pause_s = RETRY_S
    while True:
        began_s = trio.current_time()
        with contained(name) as failure:
            await service(*args)
        if failure.error is None:
            return
        if not failure.is_unforeseen:
            _warn(name, failure.error)
        if trio.current_time() - began_s >= RETRY_S_MAX:
            pause_s = RETRY_S
        await trio.sleep(pause_s)
        pause_s = min(2 * pause_s, RETRY_S_MAX)


class Supervisor:
    """Stands in for a nursery whose tasks are optional: the error of one ends no other.

    Attributes:
        cancel_scope: Cancels all its tasks.
    """

    def __init__(self, nursery: trio.Nursery, name: str) -> None:
        self._nursery, self._name = nursery, name
        self.cancel_scope = nursery.cancel_scope

    def named(self, name: str) -> Supervisor:
        """Return a supervisor of the same tasks, with another subject for the errors of work that is tried once."""
        return Supervisor(self._nursery, name)

    def keep_running(self, name: str, service: Callable[[*Ts], Awaitable[object]], *args: *Ts) -> None:
        """Start a service that is started again after an error; see :func:`run_supervised`."""
        self._spawn(partial(run_supervised, name, service, *args), service)

    def start_soon(self, work: Callable[[*Ts], Awaitable[object]], *args: *Ts) -> None:
        """Start work that is tried once."""

        async def run() -> None:
            with contained(self._name):
                await work(*args)

        self._spawn(run, work)

    def _spawn(self, task: Callable[[], Awaitable[object]], name: object) -> None:
        try:
            self._nursery.start_soon(task, name=name)
        except RuntimeError:
            # A feature that was loaded late ends before the loops that call it.
            raise Unreachable("the node is stopping") from None

    async def start(self, work: Callable[..., Awaitable[object]], *args: object) -> Any:
        """Call ``Nursery.start``: an error before the start is the caller's, and the work must contain the
        later ones.
        """
        self._spawn(trio.lowlevel.checkpoint, work)  # Tells a closed nursery from a RuntimeError of the work.
        return await self._nursery.start(work, *args)

    @asynccontextmanager
    async def open_child(self, name: str) -> AsyncIterator[Supervisor]:
        """Yield a supervisor whose tasks end with this one's, or when the block fails.

        It accepts tasks throughout the block, even if this one is cancelled meanwhile.
        """
        left = trio.Event()

        async def hold(task_status: trio.TaskStatus[Supervisor]) -> None:
            async with open_supervisor(name) as child:
                task_status.started(child)
                with trio.CancelScope(shield=True):
                    await left.wait()
                await trio.sleep_forever()

        child: Supervisor = await self.start(hold)
        try:
            yield child
        except BaseException:
            child.cancel_scope.cancel()
            raise
        finally:
            left.set()


@asynccontextmanager
async def open_supervisor(name: str) -> AsyncIterator[Supervisor]:
    """Open a supervisor whose tasks end with the block; ``name`` is the subject for errors of work that is
    tried once.
    """
    async with trio.open_nursery() as nursery:
        yield Supervisor(nursery, name)
        nursery.cancel_scope.cancel()
