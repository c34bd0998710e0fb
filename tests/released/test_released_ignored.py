"""Ignored files between this version and 0.4.0, which neither lists them nor keeps changes to sent ones."""

from __future__ import annotations

from pathlib import Path

from node.base.home.paths import find_home
from node.cli.client import call
from tests.fakes.trees import write
from tests.process.nodes import open_network, repository
from tests.released.installation import V0_4_0, Installation

STEP = ("--warm", "--", "sh", "-c", "echo step >>shop.db; cat shop.db")


def test_a_sent_file_is_reset_as_released_and_the_run_says_so(tmp_path: Path):
    with open_network(tmp_path) as network:
        new = network.node("new").up("--runs", "mine")
        old = Installation(tmp_path / "installed", V0_4_0).given_to(network.node("old"))
        network.pair(new, old.up("--runs", "mine"))
        for requester, worker in ((new, old), (old, new)):
            shop = repository(requester)
            write(shop, {".git/info/exclude": "shop.db\nlocal.cfg\n", "shop.db": "home\n", "local.cfg": ""})
            answer = {"may_install": True, "always_with": ["shop.db"]}
            asked = {"node": worker.name, "argv": ["true"], "cwd": str(shop), "tree": True, **answer}
            call(find_home(str(requester.home), {}), "run", asked, timeout_s=None, on_event=lambda event: None)
            first, second = (requester.run("run", worker.name, *STEP, cwd=shop) for _ in range(2))
            assert first.out == second.out == "home\nstep\n"
            assert "changes to files of --with do not come back" in second.err
            if requester is new:
                assert "not sent to old: local.cfg" in first.err
                assert "ignored files on old are not compared; it may run an older version" in first.err
                assert "ignored" not in second.err
