"""The fleet outlives its founder: a README fleet whose first machine is stolen and signs against the others."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.lan.lab import open_lab
from tests.lan.machines import Machine, join, linked, pair, until


def test_nothing_that_a_stolen_founder_signs_changes_the_fleet(tmp_path: Path) -> None:
    """The thief expels the others and invites a machine of his own; the root's words on paper overrule all of it."""
    with open_lab("mini", "laptop", "tower", "desk", "thief") as lab:
        mini, laptop, tower, desk, thief = (
            Machine(lab, name, tmp_path) for name in ("mini", "laptop", "tower", "desk", "thief")
        )
        pair(mini, laptop)
        join(mini, tower)
        for machine in (mini, laptop, tower):
            machine.ask("config", "set", "runs", "mine")
        _run_and_apply(laptop, tmp_path / "project")
        assert mini.ask("machine", "key", "promote", "laptop", "--yes")["owner_key"]
        paper = " ".join(mini.ask("machine", "key", "root", "export", "--yes")["words"])
        until(
            "tower would stay without mini",
            lambda: "tower, which it let in" not in laptop.command("machine", "remove", "mini")[2],
        )

        lab.part(("mini", "tower", "thief"), ("laptop", "desk"))
        mini.ask("machine", "remove", "laptop", "--keep", "none", "--yes")
        join(mini, thief)
        until("tower believes the thief", lambda: tower.peer("laptop")["state"] == "expelled" and linked(tower, thief))

        code, _, err = laptop.command("machine", "remove", "mini", "--yes")
        assert code == 0
        assert "machine key root sign expel mini --out FILE" in err
        order = str(tmp_path / "order")
        laptop.ask("machine", "key", "root", "sign", "expel", "mini", "--out", order, typed=paper + "\n")
        laptop.ask("machine", "key", "root", "apply", order)
        join(laptop, desk)

        lab.heal()
        until("tower is back", lambda: linked(tower, laptop) and linked(laptop, tower) and linked(tower, desk))
        until(
            "the thief knows that he is out",
            lambda: "expelled" in mini.command("status")[1] + mini.command("status")[2],
        )
        assert (mini.command("machine", "remove", "tower", "--yes")[0], mini.peer("tower")["state"] == "expelled") in (
            (5, False),
            (0, True),
        )
        assert mini.command("invite")[0] == 5
        assert desk.command("run", "tower", "--no-tree", "--", "echo", "ran")[1] == "ran\n"
        for machine in (laptop, tower, desk):
            rows = {peer["name"]: (peer["state"], peer["mine"]) for peer in machine.ask("machine", "list")}
            others = {"laptop", "tower", "desk"} - {machine.name}
            assert {name: rows[name] for name in others} == dict.fromkeys(others, ("live", True))
            assert rows.get("mini", ("expelled",))[0] == rows.get("thief", ("expelled",))[0] == "expelled"


def _run_and_apply(laptop: Machine, project: Path) -> None:
    """The README's use: a command over uncommitted changes, and its change merged here."""
    project.mkdir()
    git = ["git", "-C", str(project), "-c", "user.name=ana", "-c", "user.email=ana@example.org"]
    subprocess.run([*git, "init", "-q"], check=True)
    (project / "a.txt").write_text("one\n")
    subprocess.run([*git, "add", "."], check=True)
    subprocess.run([*git, "commit", "-qm", "first"], check=True)
    (project / "a.txt").write_text("one\ntwo\n")
    code, out, err = laptop.command("run", "mini", "--", "sh", "-c", "wc -l <a.txt; echo made >b.txt", folder=project)
    assert (code, out.strip()) == (0, "2"), err
    assert laptop.command("apply", laptop.ask("task", "list")[0]["task"], "--yes", folder=project)[0] == 0
    assert (project / "b.txt").read_text() == "made\n"
