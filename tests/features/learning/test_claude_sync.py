"""``hive sync`` between two machines."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from node.base.home.paths import find_home
from node.cli.client import call
from tests.features.fleet import open_network
from tests.process.nodes import Node, until


def save(node: Node, name: str, text: str) -> Path:
    path = node.user / ".claude" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def item(node: Node, text: str) -> Any:
    return until(f"the inbox shows {text}", lambda: [row["id"] for row in node.ask("inbox") if text in row["command"]])[
        0
    ]


def test_nothing_changes_before_the_yes_and_a_change_is_asked_again(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        memory, settings = save(laptop, "CLAUDE.md", "old\n"), save(laptop, "settings.json", "{}")
        save(mini, "CLAUDE.md", "first\n")
        save(mini, "settings.json", '{"permissions": {"allow": ["Bash(*)"]}}')
        assert mini.run("lesson", "sync", "--mine").out == "laptop: offered CLAUDE.md, rules\n"
        shown = item(laptop, "-old\n+first")
        assert memory.read_text() == "old\n"
        memory.write_text("edited\n")
        assert "changed after it was shown" in laptop.fault("allow", shown, "--yes", code=5)["message"]
        laptop.run("allow", item(laptop, "-edited\n+first"), "--yes")
        save(mini, "CLAUDE.md", "second\n")
        call(find_home(str(mini.home), {}), "hive.sync")
        assert item(laptop, "-first\n+second")
        assert (memory.read_text(), settings.read_text()) == ("first\n", "{}")
        laptop.run("lesson", "sync", "--undo", "--yes")
        assert memory.read_text() == "edited\n"

        name = laptop.ask("lesson", "add", "use the staging database")["lesson"]
        assert "use the staging database" in laptop.run("lesson", "export", "--claude", code=5).out
        assert memory.read_text() == "edited\n"
        assert laptop.ask("lesson", "export", "--claude", name, "--yes")["written"]
        assert f"removed lesson {name} from {memory}" in laptop.run("lesson", "remove", name).err
        assert memory.read_text() == "edited\n"


def test_another_machine_takes_no_deny_rule_out_of_the_settings(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        taught = (("--deny", "make deploy"), ("--approve", "make lint"), ("--deny", "make clean"))
        *there, here = (laptop.ask("lesson", "add", verdict, "Bash", command)["lesson"] for verdict, command in taught)
        settings = save(laptop, "settings.json", "{}")
        laptop.run("lesson", "export", "--claude", "--yes")
        until("mini has them", lambda: len(mini.ask("lesson", "list")) == 3)
        mini.run("lesson", "remove", *there)
        until("the allow rule goes", lambda: "make lint" not in settings.read_text())
        laptop.run("lesson", "remove", here)
        assert ("make deploy" in settings.read_text(), "make clean" in settings.read_text()) == (True, False)
        until("status names it", lambda: f"--undo {there[0]}" in laptop.run("status", "--json").out)
        assert laptop.ask("lesson", "remove", "--reset") == {"reset": 3}
        laptop.run("lesson", "export", "--claude", "--undo", there[0], "--yes")
        assert settings.read_text() == "{}"
