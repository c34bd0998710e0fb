"""Real nodes with a bug in their services, and with a machine that is down.

Tests node.base.supervisor, node.cli.unheard and node.base.operations.unheard.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

from tests.features.jobs.test_job_service import reaches, start, step
from tests.process.base.test_odd_systems import after
from tests.process.nodes import open_network, repository, until
from tests.process.terminals import ask

EACH_FAILS_ONCE = """
import trio
from node.base import supervisor
supervisor.RETRY_S, supervisor.WARNED_MAX = 0.01, 100
real, seen = supervisor.run_supervised, set()

async def run_supervised(name, service, *args):
    runs = []
    async def fails_once(*args):
        runs.append(None)
        async with trio.open_nursery() as nursery:
            if len(runs) == 1:
                nursery.start_soon(fail)
            await service(*args)
            nursery.cancel_scope.cancel()
    await real(name, fails_once, *args)

async def fail():
    await trio.sleep(0.05)
    raise KeyError("a secret")

supervisor.run_supervised = run_supervised

from node.jobs.feature import JOBS
purpose, serve = next(iter(JOBS.serves.items()))
async def serve_fails(*_):
    raise NameError("a secret")
JOBS.serves[purpose] = lambda node, one: serve(node, one) if seen or seen.add(1) else serve_fails()
"""
NONE = re.compile(r"\b(no (?!answer)|nothing|nobody|none)", re.IGNORECASE)


def test_every_service_works_again_after_an_error_and_lists_name_a_machine_that_is_down(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        ana, ben = network.node("ana").up("--runs", "mine"), network.node("ben")
        network.pair(ana, ben.up("--runs", "mine", through=after(EACH_FAILS_ONCE)))
        assert ana.run("job", "list").err == "no answer from ben; jobs there may be missing\n"
        assert "no jobs" in ana.run("job", "list").err

        shop = repository(ben)
        ben.run("mail", "role", "bind", "impl", "--cwd", str(shop))
        ben.run("claim", "add", "a.txt", cwd=shop)
        ben.run("mail", "list", "--sent")
        job = start(ben, shop, step("one", "echo 1 > one.txt", on="ben"))
        lazy = {
            "mail",
            "roles",
            "claims",
            "jobs",
            "the inbox",
            "holds",
            "learning",
            "terminals",
            "counting the spending",
        }
        until(
            "all have failed", lambda: lazy <= {one.partition(" failed ")[0] for one in ask(ben, "status")["warnings"]}
        )
        reaches(ana, job, "ready")
        until("the role is listed", lambda: ana.ask("mail", "role", "list"))
        ben.run("mail", "send", "nobody", "hello", cwd=shop)
        until("mail is served", lambda: "hello" in ana.run("mail", "--all").out)
        assert len(ana.ask("claim", "list")) == 1
        assert ana.ask("fleet", "report")["unheard"] == []
        ana.run("fleet", "hold")
        until("the hold is obeyed", lambda: ask(ben, "fleet.holds")["holds"])
        ana.run("fleet", "release")
        assert "secret" not in ben.run("status").out

        assert set(
            re.findall(r"\((\w+)\)", "".join(one for one in ask(ben, "status")["warnings"] if " lately: " in one))
        ) <= {"KeyError", "NameError"}
        ben.end()
        for log in [*ben.home.glob("log/*"), tmp_path / "ben.stderr"]:
            os.unlink(log)
        until("ben is missed", lambda: ana.peer(ben)["state"] != "live")
        for words in (
            "job list",
            "mail role list",
            "claim list",
            "mail --kind handoff",
            "say list",
            "lesson skills",
            "fleet",
            "inbox",
            "fleet holds",
            "share list --outsider",
        ):
            ran = ana.run(*words.split())
            assert "no answer from ben;" in ran.out + ran.err, words
            assert not NONE.search(
                (ran.out + ran.err).replace("this machine has no hooks", "").replace("none on ana", "")
            ), (words, ran)
        ran = ana.run("mail", "role", "free", "impl", code=4)
        assert ("ben" in ran.err, "nobody" in ran.err) == (True, False)
        assert ana.fault("terminal", "new", "ben", code=4)["hint"].endswith(" machine list")
