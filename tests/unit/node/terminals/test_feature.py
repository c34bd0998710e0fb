"""The terminals as a node puts them together."""

from __future__ import annotations

from functools import partial
from types import SimpleNamespace

import trio
from trio.testing import wait_all_tasks_blocked

from node.sessions.feature import FLEET
from node.tasks.feature import TASKS
from node.terminals.feature import _open_terminals
from tests.support.fakes.desks import Services
from tests.support.fakes.secrets import CANARY
from tests.support.fakes.terminals import LAPTOP, MINI, Site


async def test_a_secret_in_a_terminals_folder_is_neither_published_nor_listed(site: Site):
    published, loops, fleet = [], [], SimpleNamespace(extensions=[])

    async def publish(kind: int, key: bytes, body: bytes) -> None:
        published.append(LAPTOP.sealer.unseal(body, MINI.node))

    live = SimpleNamespace(
        current=SimpleNamespace(terminals_allow="ask"),
        session_answerers=tuple,
        must_ask=frozenset,
        managers=frozenset,
        on_reload=lambda _: None,
    )
    members = SimpleNamespace(current=lambda node: node)
    replica = SimpleNamespace(me=MINI.directory.me, members_now=members, entries=lambda *_: [], publish=publish)
    node = Services({TASKS: site, FLEET: fleet}, live=live, replica=replica, sealer=MINI.sealer)
    await site.add(cwd=f"/payroll/PGPASSWORD={CANARY}".encode())
    _open_terminals(node, SimpleNamespace(keep_running=lambda _, run, *args: loops.append(partial(run, *args))))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(loops[0])
        await wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    [row] = fleet.extensions[0]([])
    for text in (str(published), row["cwd"]):
        assert ("/payroll/" in text, CANARY in text) == (True, False)
