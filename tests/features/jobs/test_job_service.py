"""Jobs that are seen and steered from another machine. The steps are commands."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from mesh.base.errors import MeshError
from tests.features.fleet import open_network
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import ask
from tests.support.fakes.ref_stores import store_of, stored_refs
from tests.support.fakes.trees import write
from tests.support.reference.replies import check_replies

AGENT = {"CLAUDECODE": "1"}


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    with open_network(tmp_path_factory.mktemp("jobs")) as network:
        nodes = network.mesh("laptop", "mini", options=())
        for node in nodes:  # An option of `up` could not be changed by a test.
            node.ask("config", "set", "runs", "mine", "--yes")
        yield nodes


def step(name: str, run: str, **more: object) -> dict[str, object]:
    return {"name": name, "run": run, **more}


def start(node: Node, folder: Path, *steps: dict[str, object], **options: object) -> str:
    return str(ask(node, "job.start", cwd=str(folder), plan={"steps": list(steps)}, **options)["job"])


def reaches(node: Node, job: str, state: str) -> dict[str, Any]:
    return dict(until(f"the job is {state}", lambda: (row := ask(node, "job.show", job=job))["state"] == state and row))


def item_of(node: Node, job: str) -> dict[str, Any]:
    return dict(
        until(
            "its item is listed",
            lambda: [one for one in ask(node, "inbox", whole_bytes=1 << 20) if job[:12] in one["what"]],
        )[0]
    )


def waits_for(file: Path) -> str:
    """A command that notes each of its starts beside a file, and ends when that exists."""
    return (
        f"echo x >> {file}.starts; for _ in $(seq 3000); do [ -e {file} ] && break; sleep 0.1; done; "
        "echo done > out.txt"
    )


def starts(file: Path) -> int:
    return len(noted.read_text().split()) if (noted := file.with_suffix(".starts")).exists() else 0


def test_a_job_is_seen_and_answered_from_another_machine_but_by_no_agent(fleet: list[Node], tmp_path: Path) -> None:
    laptop, mini = fleet
    folder, mended = repository(laptop, "seen"), tmp_path / "mended"
    job = start(laptop, folder, step("one", f"echo 1 > one.txt; test -e {mended}", max_retries=0))
    blocked = ask(mini, "job.follow", job=job[:8])
    assert (blocked["name"], blocked["needs_person"], blocked["steps"][0]["state"]) == ("laptop", True, "needs_human")
    item = item_of(mini, job)
    assert ([item["id"]], item["kind"], item["mode"], item["can_answer"], item["complete"]) == (
        blocked["inbox"],
        "problem",
        "decision",
        True,
        True,
    )
    assert until(
        "it is listed", lambda: [row["name"] for row in ask(mini, "job.list")["jobs"] if row["job"] == job]
    ) == ["laptop"]
    assert (
        "one"
        in until(
            "it is reported",
            lambda: [row["why"] for row in ask(mini, "fleet.report", since_ms=0)["stopped"] if row["job"] == job],
        )[0]
    )
    check_replies("Job", blocked, laptop.ask("job", "show", job), *mini.ask("job", "list"))
    check_replies("InboxItem", item)
    check_replies("Task", *laptop.ask("task", "list", "--all"))
    assert item_of(laptop, job)["digest"] == item["digest"]
    assert mini.fault("inbox", "answer", item["id"], "retry", code=5, **AGENT)["reason"] == "agent_caller"
    mended.touch()
    ask(mini, "inbox.answer", id=item["id"], answer="retry", digest=item["digest"])
    with pytest.raises(MeshError, match="already answered on mini"):
        ask(laptop, "inbox.answer", id=item["id"], answer="cancel")
    assert ask(mini, "job.follow", job=job)["state"] == "ready"
    with pytest.raises(MeshError, match="changes files on laptop"):
        ask(mini, "job.accept", job=job)
    with pytest.raises(MeshError, match="drops the job's work on laptop"):
        ask(mini, "job.discard", job=job)
    assert ask(laptop, "job.discard", job=job)["state"] == "discarded"
    until("its refs are gone", lambda: job not in git(laptop, folder, "for-each-ref"))


def test_a_job_given_to_another_machine_is_accepted_at_the_first(fleet: list[Node]) -> None:
    laptop, mini = fleet
    folder = repository(laptop, "given")
    (folder / "a.txt").write_text("dirty\n")
    job = start(laptop, folder, step("copy", "cp a.txt b.txt"), on="mini")
    assert ask(laptop, "job.follow", job=job)["name"] == "mini"
    until(
        "it is listed once",
        lambda: (
            [(row["name"], row["state"]) for row in ask(laptop, "job.list")["jobs"] if row["job"] == job]
            == [("mini", "ready")]
        ),
    )
    assert "+dirty" in ask(laptop, "job.diff", job=job)["diff"]
    with pytest.raises(MeshError, match="is on laptop"):
        ask(mini, "job.accept", job=job)
    ask(laptop, "job.accept", job=job)
    assert ((folder / "b.txt").read_text(), ask(mini, "job.show", job=job)["state"]) == ("dirty\n", "accepted")

    job = start(laptop, folder, step("new", "echo only > c.txt"), on="mini")
    ask(laptop, "job.follow", job=job)
    laptop.run("undo", laptop.run("job", "discard", job).err.split()[-1])
    assert git(laptop, store_of(laptop.home, folder), "show", f"refs/hivemesh/job/{job}/line:c.txt") == "only\n"


def test_a_goal_for_an_unknown_lead_is_refused_before_a_job_exists(fleet: list[Node]) -> None:
    with pytest.raises(MeshError, match="no agent 'abc'"):
        ask(fleet[0], "job.start", cwd=str(repository(fleet[0], "led")), text="a goal", lead="abc")


def test_a_hold_lets_running_steps_end_and_starts_none(fleet: list[Node], tmp_path: Path) -> None:
    laptop, mini = fleet
    folder, first, second = repository(laptop, "held"), tmp_path / "first", tmp_path / "second"
    job = start(laptop, folder, step("one", waits_for(first)), step("two", waits_for(second), after=["one"]))
    until("the first step runs", lambda: starts(first))
    mini.ask("fleet", "hold")
    try:
        first.touch(), second.touch()
        until("it is merged", lambda: ask(laptop, "job.show", job=job)["steps"][0]["state"] == "done")
        assert ("on hold" in reaches(laptop, job, "held")["reason"], starts(second)) == (True, 0)
        later = start(laptop, folder, step("one", "true"))
        assert ask(laptop, "job.show", job=later)["state"] == "held"
        assert laptop.fault("job", "start", "a goal", code=5, cwd=folder)["reason"] == "hold"
    finally:
        mini.ask("fleet", "release")
    assert [reaches(laptop, one, "ready")["job"] for one in (job, later)] == [job, later]


def test_the_steps_of_a_given_job_avoid_the_machine_that_gave_it(fleet: list[Node]) -> None:
    laptop, _ = fleet
    job = start(laptop, repository(laptop, "avoided"), step("one", "true"), step("two", "true"), on="mini")
    assert [one["name"] for one in ask(laptop, "job.follow", job=job)["steps"]] == ["mini", "mini"]


def seen(node: Node, folder: Path) -> list[str]:
    """Return all that a person sees of their repository."""
    lines = ("for-each-ref", "worktree list", "status --porcelain --ignored", "diff", "diff --cached")
    return [git(node, folder, *line.split()) for line in lines]


def test_the_persons_work_is_untouched_until_accept_and_is_not_committed_by_it(fleet: list[Node]) -> None:
    laptop, _ = fleet
    folder = repository(laptop, "untouched")
    write(folder, {"a.txt": "PRIVATE staged\n", "notes": "PRIVATE\n"})
    git(laptop, folder, "add", "a.txt")
    before = seen(laptop, folder)

    job = start(laptop, folder, step("one", "echo 1 > one.txt", on="laptop"))
    assert ask(laptop, "job.follow", job=job)["state"] == "ready"
    assert seen(laptop, folder) == before

    assert laptop.run("job", "accept", job).out.startswith("accepted: 1 file into main, commit ")
    assert ((folder / "one.txt").read_text(), seen(laptop, folder)[2:]) == ("1\n", before[2:])
    assert "PRIVATE" not in git(laptop, folder, "log", "-p", "-m")


def test_a_file_that_runs_later_is_applied_only_after_a_yes(fleet: list[Node]) -> None:
    laptop, _ = fleet
    folder = repository(laptop, "later")
    job = start(laptop, folder, step("make", "echo all: > Makefile", on="laptop"))
    ask(laptop, "job.follow", job=job)
    assert "+all:" in ask(laptop, "job.diff", job=job, step="make")["diff"]
    assert "Makefile" in laptop.fault("job", "apply", job, code=5)["message"]
    assert not (folder / "Makefile").exists()

    assert laptop.ask("job", "apply", job, "--yes-executes")["runs_later"] == ["Makefile"]
    assert git(laptop, folder, "status", "--porcelain").split() == ["??", "Makefile"]
    assert job not in [one["id"] for one in ask(laptop, "ready")]


def test_the_worker_of_a_step_is_watched_and_steered_only_through_its_job(fleet: list[Node], tmp_path: Path) -> None:
    laptop, _ = fleet
    gate = tmp_path / "gate"
    job = start(laptop, repository(laptop, "watched"), step("one", f"echo $((6 * 7)); {waits_for(gate)}; false"))
    try:
        task = until("it runs", lambda: starts(gate) and ask(laptop, "job.show", job=job)["steps"][0]["task"])
        assert f"{job[:12]}/one" in laptop.run("task", "list").out
        until("its output is shown", lambda: "42" in laptop.run("logs", task).out)
        assert "job retry" in laptop.fault("task", "retry", task, code=5)["hint"]
    finally:
        gate.touch()
    assert "needs you" in laptop.run("wait", job, code=5).err
    ask(laptop, "job.cancel", job=job)


def test_a_job_that_the_other_machine_refuses_leaves_nothing_behind(fleet: list[Node]) -> None:
    laptop, mini = fleet
    folder = repository(laptop, "unwanted")
    mini.ask("config", "set", "runs", "off")
    try:
        with pytest.raises(MeshError, match="runs no tasks"):
            start(laptop, folder, step("one", "true"), on="mini")
    finally:
        mini.ask("config", "set", "runs", "mine", "--yes")
    assert "unwanted" not in [row["project"] for row in ask(laptop, "job.list")["jobs"]]
    assert stored_refs(laptop.home, folder) == []
