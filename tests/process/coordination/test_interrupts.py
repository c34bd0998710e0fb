"""The steps of roles between two nodes, with light sessions that call the real hook."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.process.coordination import Fleet, Session, open_fleet, operate
from tests.process.nodes import Node, git, repository, until
from tests.support.fakes.ref_stores import store_of


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    with open_fleet(tmp_path_factory.mktemp("interrupts"), "laptop", "mini") as found:
        yield found


def job_until(node: Node, job: str, what: str, true: Any) -> Any:
    return until(what, lambda: true(row := operate(node, "job.show", job=job)) and row, 120)


def do_step(session: Session, known: list[str], text: str) -> Any:
    """Take the next step, write a file and acknowledge."""
    (message,) = until(
        "it has a step",
        lambda: [
            one
            for one in session.call("mail.read", peek=True)["messages"]
            if one["kind"] == "task" and one["message"] not in known
        ],
        120,
    )
    known.append(message["message"])
    assert session.refused("mail.ack", message=message["message"])["reason"] == "not_taken"
    session.call("mail.take", message=message["message"])
    (session.folder / f"{text}.txt").write_text(f"{text}\n")
    session.call("mail.ack", message=message["message"], result=f"wrote {text}")
    return message


def two_steps(role: str) -> str:
    first = f'[[task]]\nname = "a"\nrole = "{role}"\nprompt = "Write it."\nverify = "cat right.txt"\n'
    return first + '[[task]]\nname = "b"\nafter = ["a"]\nrun = "echo {{a.message}} > said.txt"\n'


def test_a_step_is_done_by_its_roles_session_checked_and_tried_again(fleet: Fleet) -> None:
    (laptop, holder), known = fleet.nodes, []
    shop = repository(laptop, "steps")
    session = fleet.session(holder, repository(holder, shop.name), role="backend")
    job = laptop.ask("job", "start", "--file", "-", "--detach", stdin=two_steps("backend"), cwd=shop)["job"]
    (session.folder / "before.txt").write_text("not of the step\n")
    assert "Write it." in do_step(session, known, "wrong")["text"]
    (session.folder / "prod.env").write_text("PASSWORD=mine\n")
    assert "was not accepted" in do_step(session, known, "right")["text"]
    row = job_until(laptop, job, "the job is ready", lambda row: row["state"] == "ready")
    assert (row["steps"][0]["name"], row["steps"][0]["attempt"]) == (holder.name, 2)
    line = git(laptop, store_of(laptop.home, shop), "rev-parse", f"refs/hivemesh/job/{job}/line").strip()
    assert git(laptop, shop, "diff", "--name-only", "HEAD", line).split() == ["right.txt", "said.txt", "wrong.txt"]
    assert git(laptop, shop, "show", f"{line}:said.txt").strip() == "wrote right"
    laptop.run("job", "accept", job, "--yes")
