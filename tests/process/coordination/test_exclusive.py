"""Exclusive claims on real nodes: the keeper, tokens, the gate of other machines, and results."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.effort import soak_only
from tests.features.coordination.test_exclusive import _numbers, clones, free, race, take
from tests.process.coordination import Fleet, Session, machines, open_fleet, operate
from tests.process.machines.test_backup import SEALED
from tests.process.nodes import Node, until


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("exclusive"), "laptop", "mini") as running:
        yield running


def listed(node: Node, folder: Path) -> list[tuple[str, str]]:
    claims = operate(node, "claim.list")["claims"]
    return sorted(
        (one["name"], one["state"]) for one in claims if (one["project"], one["mode"]) == (folder.name, "exclusive")
    )


def edit(session: Session, path: str) -> tuple[str, str]:
    """Run the hook before an edit; returns its verdict and reason."""
    call = {
        "tool_name": "Edit",
        "tool_input": {"file_path": str(session.folder / path)},
        "tool_use_id": f"call{next(_numbers)}",
    }
    said = session.hook("PreToolUse", **call).get("hookSpecificOutput", {})
    return said.get("permissionDecision", "none"), said.get("permissionDecisionReason", "")


def test_the_gate_of_another_machine_knows_the_claim_and_the_queue_moves(fleet: Fleet) -> None:
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    first, second = fleet.session(laptop, here), fleet.session(mini, there)
    held = first.call("claim.take", paths=["db"], mode="exclusive")
    verdict, reason = edit(second, "db/002.sql")
    assert (verdict, "held exclusively by" in reason, "on laptop" in reason) == ("ask", True, True)
    assert edit(first, "db/002.sql")[0] == "none"
    assert second.refused("claim.free", claim=held["claim"])["reason"] == "agent_caller"
    assert second.refused("claim.keeper", cwd=str(there), node="mini")["reason"] == "agent_caller"

    waiting = second.begin_call("claim.take", paths=["db/001.sql"], mode="exclusive", wait_s=300)
    until("it is in the queue", lambda: listed(laptop, here) == [("laptop", "held"), ("mini", "queued")])
    free(mini, held)
    assert waiting.result(60)["result"]["token"] == held["token"] + 1
    verdict, reason = edit(first, "db/003.sql")
    assert (verdict, "has run out" in reason) == ("deny", True)


def change(node: Node, worker: Node, folder: Path, path: str) -> str:
    """Have a task write a file; returns its id."""
    task = str(node.ask("run", worker.name, "--detach", "--", "sh", "-c", f"echo two > {path}", cwd=folder)["task"])
    node.run("wait", task)
    return task


def test_apply_refuses_a_held_path_and_an_older_token_but_never_stops_a_person(fleet: Fleet) -> None:
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    own = take(laptop, here, "db")
    stale, beside = change(laptop, mini, here, "db/002.sql"), change(laptop, mini, here, "a.py")
    free(laptop, own)
    other = take(mini, there, "db/002.sql", "db/003.sql")
    refused = laptop.fault("apply", stale, "--yes", code=5, cwd=here)
    assert (refused["reason"], "a person on mini" in refused["message"], "--ignore-claims" in refused["hint"]) == (
        "claimed",
        True,
        True,
    )
    unclaimed = change(laptop, mini, here, "db/003.sql")
    assert laptop.fault("apply", unclaimed, code=5, cwd=here)["reason"] == "claimed"
    laptop.run("apply", beside, cwd=here)

    free(mini, other)
    laptop.run("apply", unclaimed, "--yes", cwd=here)
    take(laptop, here, "db")
    refused = laptop.fault("apply", stale, "--yes", code=5, cwd=here)
    assert (refused["reason"], f"under token {own['token']}" in refused["message"]) == ("stale_token", True)
    assert fleet.session(laptop, here).fault("apply", stale, "--ignore-claims", code=5)["reason"] == "agent_caller"
    assert not (here / "db/002.sql").exists()
    laptop.run("apply", stale, "--yes", "--ignore-claims", cwd=here)
    assert (here / "db/002.sql").read_text() == "two\n"


def test_a_step_waits_for_a_person_and_accept_refuses_too(fleet: Fleet, tmp_path: Path) -> None:
    """Both checks are those of ``node.jobs.service.check_claims``."""
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    take(mini, there, "db")
    (plan := tmp_path / "tasks.toml").write_text('[[task]]\nname = "migrate"\nrun = "echo two > db/002.sql"\n')
    job = laptop.ask("job", "start", "--file", str(plan), "--detach", cwd=here)["job"]
    (item,) = until("a person is asked", lambda: [one for one in laptop.ask("inbox") if job[:12] in str(one)])
    assert "held exclusively by a person on mini" in str(item)
    laptop.run("job", "override", f"{job}/migrate")
    until("the job is ready", lambda: laptop.ask("job", "show", job)["state"] == "ready")

    for verb in ("accept", "apply"):
        assert laptop.fault("job", verb, job, code=5, cwd=here)["reason"] == "claimed"
    assert not (here / "db/002.sql").exists()
    laptop.run("job", "accept", job, "--ignore-claims", cwd=here)
    assert (here / "db/002.sql").exists()


def test_a_claim_follows_clear_and_ends_with_its_process_and_a_cancelled_wait_leaves_the_queue(fleet: Fleet) -> None:
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    session = fleet.session(mini, there)
    held = session.tool("claim_paths", paths=["db"], mode="exclusive")
    assert session.call("claim.take", paths=["db"], mode="exclusive", minutes=5)["token"] == held["token"]
    session.clear()
    assert (edit(session, "db/001.sql")[0], listed(laptop, here)) == ("none", [("mini", "held")])
    waiting = laptop.begin("claim", "add", "db", "--mode", "exclusive", "--wait", "10m", cwd=here)
    until("it is in the queue", lambda: ("laptop", "queued") in listed(mini, there))
    waiting.kill()
    waiting.communicate()
    until("it has left", lambda: listed(mini, there) == [("mini", "held")])
    session.kill()
    assert take(laptop, here, "db", wait_s=50)["token"] == held["token"] + 1
    names = [row["event"] for row in mini.lines("self", "events", "--since", "1h") if row.get("claim") == held["claim"]]
    assert names == ["claim.taken", "claim.freed"]


@pytest.mark.parametrize("rounds", [6, *soak_only(200)])
def test_each_race_for_a_claim_has_one_winner(tmp_path: Path, rounds: int) -> None:
    with open_fleet(tmp_path, *machines(3)) as racing:
        for _ in range(min(rounds // 2, 10)):
            race(racing.nodes, clones(*racing.nodes), 1)
        race(racing.nodes, clones(*racing.nodes), rounds)


def restart(node: Node, address: str, *others: Node) -> None:
    node.up("--runs", "mine", listen=address)
    until(
        "they are linked again", lambda: all(other.peer(node)["link"] and node.peer(other)["link"] for other in others)
    )


def test_a_machine_whose_others_are_gone_becomes_the_keeper_by_the_command_in_the_hint(tmp_path: Path) -> None:
    with open_fleet(tmp_path, "laptop", "mini", "tower") as three:
        (laptop, mini, tower), (here, there, _) = three.nodes, clones(*three.nodes)
        address = operate(mini, "status")["listen"][0]
        mini.end()
        tower.end()
        until("the links are gone", lambda: not laptop.sees(mini) and not laptop.sees(tower))
        refused = laptop.fault("claim", "add", "db", "--mode", "exclusive", code=4, cwd=here)
        assert (
            refused["message"].endswith("(away: mini, tower)"),
            refused["hint"].endswith(" claim keeper laptop"),
        ) == (True, True)
        laptop.run("claim", "keeper", "laptop", cwd=here)
        take(laptop, here, "db")
        restart(mini, address, laptop)
        assert mini.fault("claim", "add", "db", "--mode", "exclusive", code=5, cwd=there)["reason"] == "claimed"


def test_tokens_rise_across_a_crash_a_new_keeper_and_a_restore(tmp_path: Path) -> None:
    with open_fleet(tmp_path, "laptop", "mini") as two:
        (laptop, mini), (here, there) = two.nodes, clones(*two.nodes)
        address, (fresh, _) = operate(laptop, "status")["listen"][0], clones(mini, laptop)
        assert "has no keeper yet" in mini.run("claim", "keeper", cwd=there).out
        first = take(laptop, here, "a.py")
        backup = laptop.ask("self", "backup", str(tmp_path), **SEALED)["file"]
        kept = take(mini, there, "db")
        laptop.kill()
        refused = mini.fault("claim", "add", "b.py", "--mode", "exclusive", code=4, cwd=there)
        assert "laptop, the keeper of" in refused["message"]
        assert "a soft claim needs no keeper: repeat with --mode soft" in refused["hint"]
        assert (
            "no keeper yet" in mini.fault("claim", "add", "b.py", "--mode", "exclusive", code=4, cwd=fresh)["message"]
        )
        assert mini.ask("claim", "add", "c.py", cwd=there)["mode"] == "soft"
        assert mini.ask("claim", "keeper", "mini", cwd=fresh)["waits_s"] == 0
        take(mini, fresh, "b.py")

        restart(laptop, address, mini)
        assert laptop.fault("claim", "add", "db", "--mode", "exclusive", code=5, cwd=here)["reason"] == "claimed"
        assert listed(mini, there) == [("laptop", "held"), ("mini", "held")]
        second = take(mini, there, "b.py")
        assert first["token"] < kept["token"] < second["token"]

        laptop.end()
        laptop.run("self", "restore", backup, "--yes", **SEALED)
        restart(laptop, address, mini)
        until("it has resumed", lambda: "restored" not in laptop.run("status").err + laptop.run("status").out)
        until(
            "it waits for mini's claims",
            lambda: operate(laptop, "claim.keeper", cwd=str(here))["waits_for"] == ["mini"],
        )
        assert laptop.fault("claim", "add", "d.py", "--mode", "exclusive", code=5, cwd=here)["reason"] == "new_keeper"
        for claim in (kept, second):
            free(mini, claim)
        third = take(mini, there, "a.py", wait_s=50)
        assert third["token"] > second["token"]

        moved = laptop.ask("claim", "keeper", "mini", cwd=here)
        assert (moved["name"], moved["waits_for"]) == ("mini", ["mini"])
        free(mini, third)
        assert take(laptop, here, "a.py", wait_s=50)["token"] > third["token"]


def test_the_claims_of_a_frozen_node_and_of_a_frozen_session_run_out_and_the_hook_denies_them(fleet: Fleet) -> None:
    """A third holder runs all the time, and keeps a claim of the same life."""
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)

    def is_held(claim: str) -> bool:
        return any((one["claim"], one["state"]) == (claim, "held") for one in operate(laptop, "claim.list")["claims"])

    def has_lost(holder: Session) -> bool:
        rows = laptop.lines("self", "events", "--since", "1h")
        return any(row["event"] == "claim.broken" and row["session"] == holder.id for row in rows)

    take(laptop, here, "other")
    session, awake, asleep = fleet.session(mini, there), fleet.session(laptop, here), fleet.session(laptop, here)
    awake.call("claim.take", paths=["awake.py"], mode="exclusive", minutes=1)
    lost = asleep.call("claim.take", paths=["asleep.py"], mode="exclusive", minutes=1)
    asleep.process.child.send_signal(signal.SIGSTOP)
    held = session.call("claim.take", paths=["db"], mode="exclusive", minutes=1)
    mini.process.send_signal(signal.SIGSTOP)
    try:
        until("the frozen session has lost its claim", lambda: not is_held(lost["claim"]), 120)
        until("the journal has it", lambda: has_lost(asleep), 120)
        until("the hook denies it", lambda: edit(session, "db/001.sql")[0] == "deny", 120)
        assert edit(session, "a.py")[0] == "none"
    finally:
        mini.process.send_signal(signal.SIGCONT)
        asleep.process.child.send_signal(signal.SIGCONT)
    verdict, reason = edit(asleep, "asleep.py")
    assert (verdict, "has run out" in reason) == ("deny", True)
    assert (edit(awake, "awake.py")[0], has_lost(awake)) == ("none", False)
    until("the session is told", lambda: f"claim {held['claim']} on" in str(session.call("mail.read", peek=True)))
    until("they are linked", lambda: operate(mini, "claim.keeper", cwd=str(there))["reachable"])
    assert session.call("claim.take", paths=["db"], mode="exclusive", wait_s=30)["token"] == held["token"] + 1
    assert edit(session, "db/001.sql")[0] == "none"
    assert [state for name, state in listed(laptop, here) if name == "mini"] == ["held"]


def test_a_keeper_that_changes_its_key_stays_the_keeper(fleet: Fleet) -> None:
    """It is the last test with this fleet."""
    (laptop, mini), (here, there) = fleet.nodes, clones(*fleet.nodes)
    free(laptop, first := take(laptop, here, "db"))
    laptop.run("machine", "key", "rotate", "--yes")
    until("mini reaches it by its new key", lambda: operate(mini, "claim.keeper", cwd=str(there))["reachable"])
    assert take(mini, there, "db", wait_s=50)["token"] > first["token"]
