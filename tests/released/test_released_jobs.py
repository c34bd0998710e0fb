"""A machine of version 0.1.0 in a fleet with jobs: it takes none, lists their items, and can answer them."""

from __future__ import annotations

from pathlib import Path

from tests.process.nodes import open_network, repository, until
from tests.process.terminals import ask
from tests.released.installation import V0_1_0, Installation


def test_a_machine_of_0_1_0_is_not_harmed_by_jobs(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up("--runs", "mine")
        old = Installation(tmp_path / "installed", V0_1_0).given_to(network.node("old")).up("--runs", "mine")
        network.pair(laptop, old)
        shop, plan = repository(laptop), tmp_path / "tasks.toml"
        plan.write_text(f'[[task]]\nname = "one"\nrun = "test -e {tmp_path}/mended"\nmax_retries = 0\n')
        assert "too old for jobs" in laptop.fault("job", "run", str(plan), "--on", "old", code=2, cwd=shop)["message"]
        job = laptop.ask("job", "run", str(plan), "--detach", cwd=shop)["job"]
        (item,) = until("the old machine lists the item", lambda: old.ask("inbox"))
        assert (item["kind"], job[:12] in old.run("inbox").out, ask(laptop, "job.list")["unreachable"]) == (
            "problem",
            True,
            [],
        )
        (tmp_path / "mended").touch()
        old.run("allow", item["id"])
        assert ask(laptop, "job.follow", job=job, through=True)["state"] == "ready"
