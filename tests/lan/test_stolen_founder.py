"""The fleet outlives its founder: a README fleet whose first machine is stolen and signs against the others."""

from __future__ import annotations

from pathlib import Path

from tests.lan.machines import join, linked, open_lan
from tests.process.nodes import until


def test_nothing_that_a_stolen_founder_signs_changes_the_fleet(tmp_path: Path) -> None:
    """The thief expels the others and invites a machine of his own; the root's words on paper overrule all of it."""
    with open_lan(tmp_path, "mini", "laptop", "tower", "desk", "thief") as (lab, (mini, laptop, tower, desk, thief)):
        mini.up("--runs", "mine")
        for machine in (laptop, tower):
            join(mini, machine.up("--runs", "mine"))
        assert mini.ask("machine", "key", "promote", "laptop", "--yes")["owner_key"]
        paper = " ".join(mini.ask("machine", "key", "root", "export", "--yes")["words"])
        until(
            "tower would stay without mini",
            lambda: "tower, which it let in" not in laptop.run("machine", "remove", "mini", code=None).err,
        )

        lab.part(("mini", "tower", "thief"), ("laptop", "desk"))
        mini.ask("machine", "remove", "laptop", "--keep", "none", "--yes")
        join(mini, thief.up())
        until("tower believes the thief", lambda: tower.peer("laptop")["state"] == "expelled" and linked(tower, thief))

        err = laptop.run("machine", "remove", "mini", "--yes").err
        assert "machine key root sign expel mini --out FILE" in err
        order = str(tmp_path / "order")
        laptop.ask("machine", "key", "root", "sign", "expel", "mini", "--out", order, stdin=paper + "\n")
        laptop.ask("machine", "key", "root", "apply", order)
        join(laptop, desk.up())

        lab.heal()
        until("tower is back", lambda: linked(tower, laptop) and linked(tower, desk))
        until("the thief knows that he is out", lambda: "expelled" in str(mini.run("status", code=None)))
        code = mini.run("machine", "remove", "tower", "--yes", code=None).code
        assert (code, mini.peer("tower")["state"] == "expelled") in ((5, False), (0, True))
        mini.run("invite", code=5)
        assert desk.run("run", "tower", "--no-tree", "--", "echo", "ran").out == "ran\n"
        for machine in (laptop, tower, desk):
            rows = {peer["name"]: (peer["state"], peer["mine"]) for peer in machine.ask("machine", "list")}
            others = {"laptop", "tower", "desk"} - {machine.name}
            assert {name: rows[name] for name in others} == dict.fromkeys(others, ("live", True))
            assert rows.get("mini", ("expelled",))[0] == rows.get("thief", ("expelled",))[0] == "expelled"
