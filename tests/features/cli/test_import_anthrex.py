"""``self import anthrex`` in a repository for which anthrex has a profile, models and lessons."""

from __future__ import annotations

from pathlib import Path

from tests.features.fleet import open_network
from tests.process.nodes import repository
from tests.support.fakes.anthrex_files import write_files


def test_a_profile_and_lessons_are_taken_over_but_no_command_without_a_typed_yes(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        node = network.node("laptop").up()
        shop, config = repository(node), node.user / "old.toml"
        config.touch()
        folder = write_files(config, node.user / "old", shop)
        config.write_text('[orchestrator.profile]\nprotected = ["deploy/**"]\n')
        (folder / "profile.meta.json").unlink()
        environ = {"ANTHREX_CONFIG": str(config), "ANTHREX_DATA_DIR": str(node.user / "old")}

        items = node.ask("self", "import", "anthrex", "--yes", cwd=shop, **environ)["items"]

        states = {item["origin"].split()[-1]: item["state"] for item in items}
        assert [states[name] for name in ("check", "env", "setup")] == ["off"] * 3
        assert [states[name] for name in ("source", "models.reviewer")] == ["added"] * 2
        used = {row["key"]: row["used"] for row in node.ask("job", "profile", "show", cwd=shop)["keys"]}
        assert (used["check"], used["protected"]) == ("", ["schema.sql", "deploy/**"])
        lessons = node.ask("lesson", "list", "--all", cwd=shop)
        approved = [row["text"] for row in lessons if row["category"] == "lesson"]
        assert [text.startswith("Run make gen first") for text in approved] == [True], "the undecided one stays behind"
