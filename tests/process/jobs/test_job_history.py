"""Lessons, statistics and estimates of real jobs on several machines."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.process.jobs import KINDS, WRITER, Fleet, letter, of_kind, open_job_fleet
from tests.process.nodes import Node, git, until

DISTILLER = "did not go smoothly"
KEY = "ghp_" + "Ab3dE6gH9jK2mN5pQ8sT1vW4yZ7bC0eF3hJ6"
CHECK = f"""#!/bin/sh
grep -q right cart.txt && exit
echo "rootdir: $PWD, token {KEY}"
echo "FAILED tests/test_cart.py::test_total - LOGCANARY at $(date +%N)"
exit 1
"""
PLAN = '[[task]]\nname = "cart"\nprompt = "Mend the cart, {}."\n[[task.verify]]\nrun = "./check.sh"\n'
LESSONS = (
    '[[lesson]]\nkind = "pitfall"\ntext = "PITFALL: the cart rounds."\nfiles = ["cart.txt"]\n[[lesson]]\n'
    'kind = "practice"\ntext = "PRACTICE: use cents."\n'
)


@pytest.fixture(scope="module", params=KINDS)
def fleet(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    agents = ("claude", "codex") if request.param == "real" else ("claude",)
    with open_job_fleet(tmp_path_factory.mktemp("history"), **of_kind(request.param, 2), agents=agents) as opened:
        yield opened


def lessons(fleet: Fleet, project: str, category: str, node: Node | None = None) -> list[dict[str, Any]]:
    return list(fleet.call("hive.lessons", node, project=project, category=category))


def mend(fleet: Fleet, top: Path, name: str, *turns: str) -> dict[str, Any]:
    fleet.on(WRITER, f"Mend the cart, {name}.").play(*(f"WRITE cart.txt {word}" for word in turns))
    return fleet.wait(fleet.start(PLAN.format(name), cwd=top), "ready")


def first_prompt(fleet: Fleet, name: str) -> str:
    return fleet.prompts(WRITER, f"Mend the cart, {name}.")[0].text.partition("\n\n$HOME is ")[0]


def test_a_recovered_step_teaches_lessons_that_earn_credit(fleet: Fleet) -> None:
    home, mini = fleet.home, fleet.nodes[-1]
    fleet.call("config.set", key="hive.distil", value="on")
    top = fleet.repository("taught", {"check.sh": CHECK})
    fleet.on(DISTILLER).play('DO cat "$HOME/dossier.md"\n' + letter("lessons.toml", LESSONS))
    first = mend(fleet, top, "recovered", "wrong", "right")
    found = until(
        "both lessons are there",
        lambda: len(rows := lessons(fleet, "taught", "lesson")) == 2 and {row["state"]: row for row in rows},
    )
    pitfall, practice = found["trial"]["lesson"], found["suggested"]["lesson"]
    dossier = fleet.prompts(DISTILLER)[-1].results[0]
    assert "Mend the cart, recovered." in dossier
    assert "test_total" in dossier
    assert KEY[4:] not in dossier
    assert first["job"] in home.run("lesson", "show", pitfall).out

    home.ask("lesson", "accept", pitfall, "--yes")
    before = home.ask("lesson", "show", pitfall)["positive"]
    (top / "a.txt").write_text("uncommitted\n")
    second = mend(fleet, top, "warned", "right")
    assert second["steps"][0]["lessons"] == [pitfall]
    assert not any(word in first_prompt(fleet, "warned") for word in ("PRACTICE", "LOGCANARY"))
    until("the merge has counted", lambda: home.ask("lesson", "show", pitfall)["positive"] == before + 1)
    assert git(home, top, "status", "--porcelain", "--ignored").strip() == "M a.txt"
    home.ask("job", "accept", second["job"], cwd=top)
    is_merge = len(git(home, top, "rev-list", "--parents", "-1", "HEAD").split()) > 2
    git(home, top, "revert", "--no-edit", *["-m1"] * is_merge, "HEAD")

    home.ask("lesson", "accept", practice, "--yes")
    mend(fleet, top, "accepted", "right")
    assert first_prompt(fleet, "accepted").count('accepted note: "PRACTICE: use cents."') == 1
    until("the revert has counted", lambda: home.ask("lesson", "show", pitfall)["negative"] == 1)

    until("mini has both", lambda: len(lessons(fleet, "taught", "lesson", mini)) == 2)
    mini.ask("lesson", "remove", pitfall, practice, "--yes")
    until("they are gone at home", lambda: not lessons(fleet, "taught", "lesson"))


def test_time_left_is_known_after_five_steps(fleet: Fleet) -> None:
    top = fleet.repository("timed")
    held = '[[task]]\nname = "held"\nprompt = "HOLD timed"\n'
    waiting = fleet.start(held, cwd=top)
    assert fleet.show(waiting)["left_s"] is None
    assert fleet.home.ask("job", "stats", cwd=top) == []
    fleet.wait(
        fleet.start("".join(f'[[task]]\nname = "s{number}"\nrun = "true"\n' for number in range(5)), cwd=top), "ready"
    )
    assert until("the time left is known", lambda: fleet.show(waiting)["left_s"]) > 0
    fleet.release("timed")
    fleet.wait(waiting, "ready")
    (row,) = until(
        "all steps are counted", lambda: (rows := fleet.home.ask("job", "stats", cwd=top))[0]["merged"] == 6 and rows
    )
    assert (row["class"], row["first_try_pct"], [(one["agent"], one["tasks"]) for one in row["by"]]) == (
        "file",
        100,
        [(None, 5), (fleet.prompts("HOLD timed")[0].agent, 1)],
    )
    table = fleet.home.run("job", "stats", "--by", "machine", cwd=top).out
    assert any(f"  {node.name}" in table for node in fleet.nodes)


@pytest.mark.parametrize("kind", KINDS)
def test_no_prompt_has_another_persons_lesson_or_a_forgotten_one_from_a_backup(tmp_path: Path, kind: str) -> None:
    with open_job_fleet(tmp_path, **of_kind(kind, 2), settings="hive.distil = false") as fleet:
        home, other, bens = fleet.home, fleet.nodes[-1], fleet.network.node("bens").up()
        top = fleet.repository("cart", {"check.sh": CHECK})
        fleet.network.pair(home, bens, "--for", "ben")
        theirs = bens.ask("lesson", "add", "Walruses need a review.", "--project", "cart")["lesson"]
        bens.ask("lesson", "share", "add", theirs, "--with", home.ask("status")["node"]["owner"], "--yes")
        own = other.ask("lesson", "add", "Pelicans are counted in cents.", "--project", "cart")["lesson"]
        until(
            "the home has both",
            lambda: {one["lesson"] for one in fleet.call("hive.lessons", project="cart")} >= {own, theirs},
        )
        home.ask("lesson", "accept", own, "--yes")
        mend(fleet, top, "taught", "right 1")
        assert "Pelicans" in first_prompt(fleet, "taught")

        other.end()
        shutil.copytree(other.home, tmp_path / "backup", ignore=shutil.ignore_patterns("*.sock"))
        other.up().ask("lesson", "remove", own, "--yes")
        until("it is gone at home", lambda: own not in str(fleet.call("hive.lessons", project="cart")))
        other.end()
        shutil.rmtree(other.home)
        shutil.copytree(tmp_path / "backup", other.home)
        other.up()
        until(
            "it is gone from the restored machine",
            lambda: own not in str(fleet.call("hive.lessons", other, project="cart")),
        )
        mend(fleet, top, "forgotten", "right 2")
        assert "Pelicans" not in first_prompt(fleet, "forgotten")
        assert not fleet.models.heard("Walruses")
        assert not fleet.prompts("Walruses")
