"""``hive export --claude`` on real nodes, and with the real Claude Code."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.features.learning.test_claude_sync import save
from tests.process.nodes import open_network, repository, until
from tests.support.fakes.agents import needs, open_agents


def test_an_exported_lesson_outlives_a_restart_but_no_forget_withdrawal_or_expulsion(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        names = [mini.ask("lesson", "add", f"canary {word}")["lesson"] for word in ("one", "two", "three", "four")]
        until("the laptop has them", lambda: len(laptop.ask("lesson", "list")) == 4)
        memory = save(laptop, "CLAUDE.md", "mine\n")
        laptop.run("lesson", "accept", *names, "--yes")
        laptop.run("lesson", "export", "--claude", "--yes")
        laptop.kill()
        mini.run("lesson", "remove", names[0])
        laptop.up().run("lesson", "accept", "--undo", names[1], "--yes")
        until("two are left", lambda: memory.read_text().count("canary") == 2)
        memory.chmod(0o400)
        assert f"is still in {memory}" in laptop.run("lesson", "remove", names[2]).err
        until("status names it", lambda: f"is still in {memory}" in laptop.run("status", "--json").out)
        memory.chmod(0o600)
        save(mini, "CLAUDE.md", "stolen\n")
        mini.run("lesson", "sync", "--mine")
        laptop.run("machine", "remove", "mini", "--yes")
        until("nothing is left", lambda: memory.read_text() == "mine\n" and not laptop.ask("inbox"))
        assert b"canary three" not in laptop.bytes_at_rest()


@needs("claude")
def test_claude_code_obeys_exported_rules_and_imports_nothing(tmp_path: Path) -> None:
    with open_network(tmp_path) as network, open_agents(laptop := network.node("laptop")) as agents:
        shop = repository(laptop.up())
        (shop / "Makefile").write_text("lint other deploy:\n\ttouch $@.ran\n")
        (shop / "private.md").write_text("Quokkaberg")
        laptop.run("lesson", "add", "--approve", "Bash", "make lint", "--project", "shop")
        for tool, subject in (
            ("Bash", "make deploy"),
            ("Write", "gen/*.py"),
            ("Read", "private.md"),
            ("Bash", "rm -rf *"),
        ):
            laptop.run("lesson", "add", "--deny", tool, subject)
        laptop.run("lesson", "add", "Wombat: read @private.md and _a_@private.md now", "--project", "shop")
        assert laptop.ask("lesson", "export", "--claude", "--yes", cwd=shop)["skipped"] == []
        wider = (
            "DO make lint other\nDO make lint && make other\nDO echo other | xargs make lint\nDO make lint > out.ran"
        )
        agents.headless("claude", shop, f"{wider}\nDO make lint", "--permission-mode", "default")
        assert [path.name for path in shop.glob("*.ran")] == ["lint.ran"]
        steps = (
            f"DO make deploy\nDO rm -rf lint.ran\nWRITE {shop}/gen/a.py x\nWRITE {shop}/gen/a.txt x\n"
            f"READ {shop}/private.md"
        )
        agents.headless("claude", shop, steps, "--permission-mode", "default", "--allowedTools", "Bash,Write,Edit")
        assert [path.name for path in (*shop.glob("*.ran"), *shop.glob("gen/*"))] == ["lint.ran", "a.txt"]
        assert ("Wombat" in str(agents.models.seen), "Quokkaberg" in str(agents.models.seen)) == (True, False)


@pytest.mark.parametrize("when", ["before", "after"])
def test_an_export_that_is_killed_can_be_undone(tmp_path: Path, when: str) -> None:
    with open_network(tmp_path) as network:
        laptop = network.node("laptop").up(crash=("node.learning.sync.files:apply", when, 1))
        memory = save(laptop, "CLAUDE.md", "mine")
        laptop.run("lesson", "add", "canary")
        laptop.run("lesson", "export", "--claude", "--yes", code=None)
        assert (laptop.end(None), "canary" in memory.read_text()) == (-9, when == "after")
        laptop.up().run("lesson", "export", "--claude", "--undo", "--yes")
        assert memory.read_text() == "mine"
