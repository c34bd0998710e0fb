"""Features: the parts of the node, each declared with its operations and channels, and the node that opens them.

A feature reaches the features of lower rooms by :meth:`Node.get` or :meth:`Node.load`, and those of higher rooms only
through their operations in :attr:`Node.handlers`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from inspect import isawaitable
from operator import attrgetter
from pkgutil import resolve_name
from typing import Any, Generic, TypeVar, cast

import trio

from mesh.base.db import Database
from mesh.base.errors import Unreachable
from mesh.base.names import NodeId
from mesh.base.ports import Incoming
from mesh.overlay.overlay import Overlay
from mesh.records.sealing import AddressedSealer, FleetSealer
from mesh.replica.group_keys import GroupKeys
from mesh.replica.keystore import Identity
from mesh.replica.replica import Replica
from node.base.config.live import LiveSettings
from node.base.home.paths import Home
from node.base.journal.journal import Journal
from node.base.operations.call import Call
from node.base.operations.caller import CallerGuard
from node.base.operations.checks import Check
from node.base.operations.operation import Operation
from node.base.operations.server import HandlerOf, OperationHandler
from node.base.peers.on_demand import OnDemandChannels
from node.base.peers.purposes import Purpose
from node.base.peers.serving import serve
from node.base.replies import Exact, Name, Reply, Wrapped
from node.base.supervisor import Supervisor, contained, open_supervisor, require_own_files
from node.base.system.build import IS_TRIAL

T = TypeVar("T")

Opener = Callable[["Node", Supervisor], T | Awaitable[T] | AbstractAsyncContextManager[T]]
"""Creates a feature's service, and starts its loops in the supervisor."""


@dataclass(frozen=True, slots=True, eq=False)
class Feature(Generic[T]):
    """Declaration of a feature whose service has the type ``T``.

    Attributes:
        name: The subject of its errors in the log and in ``status``.
        open: An :data:`Opener`, which is called at the node's start. Or ``module:function`` of one that is no context
            manager: it is imported at the first use, so that a node which never needs the feature stays small.
            None if the service is made before the node, see :meth:`Node.give`.
        operations: Their handlers are methods of the service.
        serves: Handlers of channels by their purpose: a method of the service, or a function that may answer without
            loading the feature.
        wraps: The operations of lower features to which it adds, with :meth:`Node.wrap`.
        needs: Features that are loaded before this one, so that its opener can ``get`` them.
        prepare: Is called at the node's start, to connect a feature to the events that load it.
        extends: A feature that is loaded late. This one is opened right after it, before anybody else can use it, so
            its opener must not wait.
    """

    name: str
    open: Opener[T] | str | None
    operations: Sequence[Operation] = ()
    serves: Mapping[Purpose, str | Callable[[Node, Incoming], Awaitable[None]]] = field(default_factory=dict)
    wraps: Sequence[Wrapped] = ()
    needs: Sequence[Feature[Any]] = ()
    prepare: Opener[None] | None = None
    extends: Feature[Any] | None = None


@dataclass(slots=True)
class Node:
    """The parts that every feature may use, and the features that are open.

    Attributes:
        sealer: Encrypts records for the owner's machines.
        databases: The databases that are opened before all features, by the name of their file.
        guard: Checks the callers of operations.
        is_restored: Tells whether the home was restored from a backup and has not resumed.
        end: Stops the node.
        explain_absence: Returns why there is no link to a machine, and the mend.
        on_resume: Receives what must be done before a restored home resumes.
        warnings: Receives the sources of warnings in ``status``.
        inbox_warnings: Receives those of them whose warnings have an inbox item, and so get no banner.
        handlers: The handlers of all operations. Calling one here passes no caller check.
        ready: Set once all features of the start are open.
    """

    home: Home
    live: LiveSettings
    identity: Identity
    replica: Replica
    overlay: Overlay
    channels: OnDemandChannels
    keyring: GroupKeys
    sealer: FleetSealer
    addressed: AddressedSealer
    journal: Journal
    databases: Mapping[str, Database]
    guard: CallerGuard
    is_restored: Callable[[], bool]
    end: Callable[[], None]
    explain_absence: Callable[[NodeId], Check | None] = field(default=lambda _: None)
    on_resume: list[Callable[[], Awaitable[None]]] = field(default_factory=list)
    warnings: list[Callable[[], Sequence[str]]] = field(default_factory=list)
    inbox_warnings: list[Callable[[], Sequence[str]]] = field(default_factory=list)
    operations: dict[str, Operation] = field(default_factory=dict)
    handlers: dict[str, OperationHandler] = field(default_factory=dict)
    ready: trio.Event = field(default_factory=trio.Event)
    _features: Sequence[Feature[Any]] = ()
    _services: dict[Feature[Any], Any] = field(default_factory=dict)
    _loading: defaultdict[Feature[Any], trio.Lock] = field(default_factory=lambda: defaultdict(trio.Lock))
    _opening: Feature[Any] = field(init=False)
    _nursery: Supervisor = field(init=False)
    _is_closing: bool = False

    def get(self, feature: Feature[T]) -> T:
        """Return the service of a feature that stands earlier in the node's list, or in ``needs``."""
        assert feature in self._services, f"{feature.name} is not open yet"
        return cast("T", self._services[feature])

    def give(self, feature: Feature[T], service: T) -> None:
        """Add a service that was made before the node."""
        self._services[feature] = service

    def find(self, feature: Feature[T]) -> T | None:
        """Return the service of a feature, if it has been loaded."""
        return self._services.get(feature)

    async def load(self, feature: Feature[T]) -> T:
        """Return the service of a feature, after loading it if necessary; after an error, the next call tries again.

        Raises:
            OurFault: The program's files were replaced; an opener may raise more.
            Unreachable: The node is stopping.
        """
        if feature.extends is not None:
            await self.load(feature.extends)
        elif feature not in self._services:
            async with self._loading[feature]:
                if feature not in self._services:
                    with trio.CancelScope(shield=True):
                        await self._load(feature)
        return self.get(feature)

    async def load_or_retry(self, feature: Feature[Any]) -> None:
        """Load a feature before the node serves anybody; if that fails, the node starts without it and tries again."""
        with contained(feature.name) as failure:
            await self.load(feature)
        if failure.error is not None and not IS_TRIAL:
            self.load_soon(feature)

    def load_soon(self, feature: Feature[Any]) -> None:
        """Load a feature in the background once the node is ready, and try again after an error."""

        async def load() -> None:
            await self.ready.wait()
            await self.load(feature)

        self._nursery.keep_running(feature.name, load)

    def handler(self, operation: Name[Reply]) -> HandlerOf[Reply]:
        """Return the handler of an operation with the type of its reply."""
        return cast("HandlerOf[Reply]", self.handlers[str(operation)])

    def wrap(self, operation: Wrapped[Exact], wrapper: Callable[[HandlerOf[Exact], Call], Awaitable[Exact]]) -> None:
        """Let the feature that is being opened add to an operation; the rights stay those of its declaration."""
        assert operation in self._opening.wraps, f"{self._opening.name} does not declare {operation}"
        self.handlers[str(operation)] = partial(wrapper, self.handler(operation))

    @asynccontextmanager
    async def open(self, features: Sequence[Feature[Any]]) -> AsyncIterator[None]:
        """Open features in their order, and close them in reverse."""
        self._features = features
        async with AsyncExitStack() as stack:
            self._nursery = await stack.enter_async_context(open_supervisor("the node"))
            for feature in features:
                self._opening = feature
                if callable(feature.open) and feature.extends is None:
                    self._services[feature] = await self._call(feature.open, feature.name, stack)
                self._declare(feature)
                if feature.prepare is not None:
                    await self._call(feature.prepare, feature.name, stack)
            self.ready.set()
            try:
                yield
            finally:
                self._is_closing = True

    async def _call(self, opener: Opener[Any], name: str, stack: AsyncExitStack) -> object:
        made = opener(self, self._nursery.named(name))
        if not isinstance(made, AbstractAsyncContextManager):
            return await made if isawaitable(made) else made
        service = await stack.enter_async_context(made)
        # The loops of later features may use the service, so they must end before it is closed.
        self._nursery = await stack.enter_async_context(open_supervisor(name))
        return service

    def _declare(self, feature: Feature[Any]) -> None:
        for operation in feature.operations:
            name = str(operation.name)
            assert name not in self.operations, name
            self.operations[name] = operation
            self.handlers[name] = partial(self._handle, feature, operation.handler)
        for purpose, handler in feature.serves.items():
            answer = partial(self._handle, feature, handler) if isinstance(handler, str) else partial(handler, self)
            self._nursery.keep_running(feature.name, serve, self.channels, self.replica, purpose, answer)

    async def _handle(self, feature: Feature[Any], method: str, request: Call | Incoming) -> Any:
        try:
            return await attrgetter(method)(await self.load(feature))(request)
        except Unreachable as away:
            if away.node and not isinstance(request, Incoming) and (why := self.explain_absence(NodeId(away.node))):
                away.hint = f"{why.found}; {why.mend}"
            raise

    async def _load(self, feature: Feature[Any]) -> None:
        require_own_files()
        together = [feature, *(one for one in self._features if one.extends is feature)]
        for needed in (needed for one in together for needed in one.needs):
            await self.load(needed)
        # In a thread, so that hooks are still answered.
        first, *others = await trio.to_thread.run_sync(list, map(_import_opener, together))
        if self._is_closing:
            raise Unreachable("the node is stopping")
        # A failure ends the loops, else the next attempt would run each a second time.
        async with self._nursery.open_child(feature.name) as nursery, AsyncExitStack() as undo:
            made = first(self, nursery)
            self._services[feature] = await made if isawaitable(made) else made
            undo.callback(self._services.pop, feature)
            for extension, opener in zip(together[1:], others, strict=True):
                self._services[extension] = opener(self, nursery)
                undo.callback(self._services.pop, extension)
            undo.pop_all()


def _import_opener(feature: Feature[Any]) -> Opener[Any]:
    return cast("Opener[Any]", resolve_name(feature.open) if isinstance(feature.open, str) else feature.open)
