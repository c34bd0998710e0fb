"""Exclusive claims: the keeper, tokens, the gate of other machines, and results."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from node.cli.client import NodeError
from tests.effort import soak_only
from tests.features.coordination.test_mail import reaches, restart
from tests.features.fleet import open_fleet
from tests.process.coordination import Fleet, operate
from tests.process.nodes import Node, git, repository, until

_numbers = itertools.count()


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("exclusive"), 2) as running:
        yield running


def clones(*nodes: Node) -> list[Path]:
    """Make a repository with a root commit of its own, and a clone on each further machine."""
    first = repository(nodes[0], name := f"shop{next(_numbers)}")
    (first / "db").mkdir()
    for path in ("a.py", "db/001.sql"):
        (first / path).write_text("one\n")
    git(nodes[0], first, "add", "-A")
    git(nodes[0], first, "commit", "-q", "--amend", "-m", name)
    for node in nodes[1:]:
        git(node, node.user, "clone", "-q", str(first), str(node.user / name))
    return [first, *(node.user / name for node in nodes[1:])]


def take(node: Node, folder: Path, *paths: str, **more: object) -> dict[str, Any]:
    return dict(operate(node, "claim.take", paths=list(paths), cwd=str(folder), mode="exclusive", **more))


def free(node: Node, claim: dict[str, Any]) -> None:
    operate(node, "claim.remove", claim=claim["claim"])


def race(nodes: list[Node], folders: list[Path], rounds: int) -> None:
    """Have all machines ask for one path at once, the first time without a keeper."""

    def ask(node: Node, folder: Path) -> dict[str, Any] | None:
        try:
            return take(node, folder, "db")
        except NodeError as refused:
            assert refused.reason == "claimed", refused.message  # noqa: PT017
            return None

    tokens = []
    with ThreadPoolExecutor(len(nodes)) as pool:
        for _ in range(rounds):
            [(winner, claim)] = [
                (node, claim) for node, claim in zip(nodes, pool.map(ask, nodes, folders), strict=True) if claim
            ]
            tokens.append(claim["token"])
            free(winner, claim)
    assert tokens == list(range(tokens[0], tokens[0] + rounds))
    assert (
        len(
            {
                operate(node, "claim.keeper", cwd=str(folder))["node"]
                for node, folder in zip(nodes, folders, strict=True)
            }
        )
        == 1
    )


@pytest.mark.parametrize("rounds", [5, *soak_only(200)])
def test_two_machines_ask_at_once_and_one_holds(fleet: Fleet, rounds: int) -> None:
    race(fleet.nodes, clones(*fleet.nodes), rounds)


def test_apply_refuses_a_held_path_and_an_older_token_but_never_stops_a_person(fleet: Fleet) -> None:
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    own = take(laptop, here, "db")
    task = laptop.ask("run", "mini", "--", "sh", "-c", "echo two > db/002.sql", cwd=here)["task"]
    free(laptop, own)
    other = take(mini, there, "db/002.sql")
    refused = laptop.fault("apply", task, "--yes", code=5, cwd=here)
    assert (refused["reason"], "a person on mini" in refused["message"]) == ("claimed", True)
    assert "--ignore-claims" in refused["hint"]
    free(mini, other)
    refused = laptop.fault("apply", task, "--yes", code=5, cwd=here)
    assert (refused["reason"], f"under token {own['token']}" in refused["message"]) == ("stale_token", True)
    assert not (here / "db/002.sql").exists()
    laptop.run("apply", task, "--yes", "--ignore-claims", cwd=here)
    assert (here / "db/002.sql").read_text() == "two\n"


def test_a_step_waits_for_a_person_and_accept_refuses_too(fleet: Fleet, tmp_path: Path) -> None:
    """Both checks are those of ``node.jobs.service.check_claims``."""
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    take(mini, there, "db")
    (plan := tmp_path / "tasks.toml").write_text('[[task]]\nname = "migrate"\nrun = "echo two > db/002.sql"\n')
    job = laptop.ask("job", "start", "--file", str(plan), "--detach", cwd=here)["job"]
    (item,) = until("a person is asked", lambda: [one for one in operate(laptop, "inbox") if job[:12] in str(one)])
    assert "held exclusively by a person on mini" in str(item)
    laptop.run("job", "override", f"{job}/migrate")
    until("the job is ready", lambda: operate(laptop, "job.show", job=job)["state"] == "ready")

    for verb in ("accept", "apply"):
        assert laptop.fault("job", verb, job, code=5, cwd=here)["reason"] == "claimed"
    assert not (here / "db/002.sql").exists()
    laptop.run("job", "accept", job, "--ignore-claims", cwd=here)
    assert (here / "db/002.sql").exists()


def test_a_machine_that_is_alone_becomes_the_keeper_by_the_command_in_the_hint(fleet: Fleet) -> None:
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    assert "has no keeper yet" in mini.run("claim", "keeper", cwd=there).out
    laptop.end()
    until("the link is gone", lambda: not mini.sees(laptop))
    refused = mini.fault("claim", "add", "db", "--mode", "exclusive", code=4, cwd=there)
    assert refused["message"].endswith("(away: laptop)")
    assert refused["hint"].endswith(" claim keeper mini")
    assert mini.ask("claim", "add", "a.py", cwd=there)["mode"] == "soft"
    assert "mini is the keeper" in mini.run("claim", "keeper", "mini", cwd=there).out
    take(mini, there, "db")
    restart(laptop, mini)
    assert laptop.fault("claim", "add", "db", "--mode", "exclusive", code=5, cwd=here)["reason"] == "claimed"


def test_tokens_rise_across_a_restart_and_a_new_keeper_waits_for_earlier_claims(fleet: Fleet) -> None:
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    free(laptop, first := take(laptop, here, "a.py"))
    kept = take(mini, there, "db")
    laptop.end()
    until("the link is gone", lambda: not mini.sees(laptop))
    refused = mini.fault("claim", "add", "b.py", "--mode", "exclusive", code=4, cwd=there)
    assert "laptop, the keeper of" in refused["message"]
    restart(laptop, mini)
    assert laptop.fault("claim", "add", "db", "--mode", "exclusive", code=5, cwd=here)["reason"] == "claimed"
    moved = laptop.ask("claim", "keeper", "mini", cwd=here)
    assert (moved["name"], moved["waits_for"]) == ("mini", ["mini"])
    assert laptop.fault("claim", "add", "b.py", "--mode", "exclusive", code=5, cwd=here)["reason"] == "new_keeper"
    free(mini, kept)
    assert first["token"] < kept["token"] < take(laptop, here, "db", wait_s=50)["token"]


def test_a_machine_that_changes_its_key_stays_the_keeper_and_keeps_its_mail(fleet: Fleet) -> None:
    """It is the last test with this fleet."""
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    free(laptop, first := take(laptop, here, "db"))
    reader = fleet.session(laptop, here)
    sent = reaches(mini, operate(mini, "mail.send", to=reader.id, text="before"), "arrived")
    laptop.run("machine", "key", "rotate", "--yes")
    until("mini reaches it by its new key", lambda: operate(mini, "claim.keeper", cwd=str(there))["reachable"])
    assert take(mini, there, "db", wait_s=50)["token"] > first["token"]
    until("its mail is taken", lambda: "result" in reader.begin_call("mail.take", message=sent["message"]).result(60))
    reader.call("mail.ack", message=sent["message"], result="after")
    assert reaches(mini, sent, "done")["result"] == "after"
