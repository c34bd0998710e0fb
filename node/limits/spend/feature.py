"""Declaration of the ledger of spending."""

from __future__ import annotations

from contextlib import closing
from functools import partial

import trio

from mesh.base.clock import read_clock
from mesh.base.readonly_db import read_once
from node.base.agents.pricing import PRICES
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_SPEND
from node.base.peers.record_readers import make_brake_sealer
from node.base.projects.clones import restricted_by_name
from node.base.storage.databases import open_database
from node.base.supervisor import Supervisor, run_supervised
from node.hooks.feature import HOOKS
from node.learning.distil.feature import DISTILLER
from node.limits.spend.entries import name_of
from node.limits.spend.handlers import SpendHandlers
from node.limits.spend.ledger import FleetLedger
from node.limits.spend.periods import Calendar
from node.limits.spend.price_file import PriceFile
from node.limits.spend.remote import Exchange
from node.limits.spend.sandbox_meter import SandboxMeter
from node.limits.spend.store import count_sessions_elsewhere
from node.limits.spend.task_meter import TaskMeter
from node.limits.spend.task_sessions import TaskSessions
from node.sessions.feature import WATCHER
from node.tasks.feature import TASKS
from node.terminals.feature import SANDBOX_HOOKS, TERMINALS


async def _run(ledger: FleetLedger, exchange: Exchange, meter: TaskMeter, sandboxes: SandboxMeter) -> None:
    with closing(ledger.database):
        async with trio.open_nursery() as nursery:
            for service in (
                ledger.run,
                meter.run,
                sandboxes.run,
                exchange.run_publish,
                exchange.run_listen,
                exchange.run_fetch_unlinked,
            ):
                nursery.start_soon(run_supervised, "counting the spending", service)


def _open(node: Node, nursery: Supervisor) -> SpendHandlers:
    database = open_database(node.home, "spend.db")
    ledger = FleetLedger(database, node.get(WATCHER), PriceFile(node.home.prices_file), read_clock, Calendar())
    ledger.names_of = partial(restricted_by_name, node.home.gate_dir)
    exchange = Exchange(ledger, node.replica, node.channels, make_brake_sealer(node.keyring, node.replica))
    handlers = SpendHandlers(ledger, exchange, node.replica, node.get(WATCHER))
    node.get(WATCHER).on_read.append(ledger.wake)
    node.get(HOOKS).observe(ledger.observe)
    ledger.unheard = exchange.unheard
    sandboxes = SandboxMeter(ledger, node.get(TERMINALS), node.get(WATCHER), node.get(SANDBOX_HOOKS))
    of_tasks = TaskSessions(node.get(TASKS).context, ledger, node.get(WATCHER))
    node.get(WATCHER).in_sandboxes += [of_tasks.find, sandboxes.find]
    node.get(TASKS).session_extensions.append(of_tasks.with_usage)
    ledger.is_counted_in_sandbox = sandboxes.has_transcript
    tasks = TaskMeter(ledger, node.get(TASKS), node.journal, of_tasks.follow)
    ledger.is_in_first_reply = tasks.is_in_first_reply

    def on_prices() -> None:
        node.get(WATCHER).use_prices(ledger.prices.table)
        tasks.count_again()

    ledger.meters, ledger.on_prices = [sandboxes.look, tasks.look], on_prices
    if ledger.prices.table is not PRICES:
        on_prices()
    node.get(TASKS).context.brakes.use_elsewhere = exchange.use_besides
    node.get(TASKS).context.brakes.with_counted = tasks.with_counted
    node.get(TASKS).context.brakes.book_run = tasks.book_run
    node.get(DISTILLER).consent.sessions_elsewhere = lambda project: read_once(
        database.path, partial(count_sessions_elsewhere, name_of(project))
    )
    node.warnings.append(handlers.warnings)
    nursery.start_soon(_run, ledger, exchange, tasks, sandboxes)
    return handlers


SPEND: Feature[SpendHandlers] = Feature(
    "counting the spending",
    _open,
    operations=(Operation("spend", "spend", agents="allowed"),),
    serves={PURPOSE_SPEND: "exchange.serve"},
)
