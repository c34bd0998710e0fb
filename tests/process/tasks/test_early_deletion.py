"""Output that does not fit a set budget: the run says when it goes, and an owner who was away learns that it went."""

from __future__ import annotations

from pathlib import Path

from node.undo.deleted import list_deleted
from tests.fakes.watched import Watched
from tests.process.nodes import open_network, repository, until
from tests.process.troubles import set_clock


def test_a_checkpoint_goes_alone_and_its_owner_is_told_before_and_after(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop").up(), network.node("mini")
        set_clock(mini, 0)
        network.pair(mini.up("--runs", "mine"), laptop)
        top, shop = repository(laptop, "model"), repository(mini, "shop")
        (top / ".gitignore").write_text("ckpt/\n")
        (shop / "plan.md").write_text("my plan")
        plan = Watched(mini.home, shop).run("rm plan.md")
        mini.ask("config", "set", "disk.bytes_max", "30MB", "--yes")
        train = ("run", "mini", "--warm", "--yes", "--", "sh", "-c", "mkdir -p ckpt; head -c $0 /dev/zero > ckpt/last")
        assert "lacks the space" not in laptop.run(*train, "2000000", cwd=top).err
        assert "fetch it before 20" in laptop.run(*train, "40000000", cwd=top).err.splitlines()[-1]
        task = laptop.ask("task", "list")[0]["task"]
        until("it is put back", lambda: list(mini.home.glob("repos/*/*.ws")))
        mini.ask("self", "disk", "--free", "workspaces", "--yes")
        laptop.end()
        for node in (laptop, mini):
            set_clock(node, 25 * 3_600)

        mini.ask("config", "set", "disk.bytes_max", "31MB", "--yes")  # The hourly check does not follow the clock.
        until("the notice waits", lambda: list(mini.home.glob("undo/deleted/to-*")))
        assert [entry.files for entry in list_deleted(f"{mini.home}/undo")] == [["ckpt/last"]]
        laptop.up()
        until("they are linked", lambda: laptop.sees(mini))
        until("it is told", lambda: "such as ckpt/last" in str(laptop.ask("status")["warnings"]))
        shown = laptop.run("task", "show", task).out
        assert ("since deleted on mini, for space" in shown, "left on" in shown) == (True, False)
        assert "deleted for space" in laptop.fault("apply", task, "--artifact", "ckpt", cwd=top, code=2)["message"]
        assert mini.ask("undo", plan)["restored"] == ["plan.md"]
