"""A node on a home with more history than its limits allow."""

from __future__ import annotations

import time
from pathlib import Path

from mesh.base.db import JOURNAL_BYTES_MAX
from mesh.base.names import NodeId, unbase32
from node.base.home.paths import find_home
from tests.process.nodes import open_network, until
from tests.process.web.test_metrics import read
from tests.support.fakes import years


def test_a_year_of_history_shrinks_to_its_bounds_while_the_node_answers(tmp_path: Path):
    with open_network(tmp_path) as network:
        node = network.node("mini").up()
        home, me, now_ms = find_home(str(node.home), {}), NodeId(unbase32(node.id)), int(time.time() * 1000)
        node.end()
        years.write_events(home, 1_000_000, now_ms)
        years.write_tasks(home, years.ended_tasks(me, 50_000, now_ms))
        before = {path: path.stat().st_size for path in (home.journal_db, home.tasks_db)}
        node.up()

        def is_within_bounds() -> bool:
            time.sleep(1)
            assert max(path.stat().st_size for path in node.home.glob("*-wal")) <= JOURNAL_BYTES_MAX
            tasks = sum(value for name, value in read(node).items() if name.startswith("hivemesh_tasks{"))
            return tasks < 1000 and home.journal_db.stat().st_size < before[home.journal_db] * 100 / 365

        until("old history is gone", is_within_bounds, 900)
        assert len(list(home.tasks_dir.iterdir())) < 1000
        assert home.tasks_db.stat().st_size < before[home.tasks_db] / 5
        assert node.ask("status")["warnings"] == []
