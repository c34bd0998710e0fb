"""A backup that a released version made is restored by this one, and its home opens whole."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.process.nodes import open_network, repository
from tests.released.comparison import lost
from tests.released.installation import RELEASED, Installation, chosen, version_of

SEALED = {"HIVEMESH_PASSPHRASE": "a long passphrase for a test"}
RULE = 'deny command="git push --force*"'


# The first release made no backups, and the tests of restore have a stored sample of the first format.
@pytest.mark.parametrize("wheel", chosen(*RELEASED[2:]), ids=version_of)
def test_a_backup_is_restored_with_its_fleet_tasks_rules_and_rights(tmp_path: Path, wheel: Path) -> None:
    with open_network(tmp_path) as network:
        released, file = Installation(tmp_path / "installed", wheel), str(tmp_path / "mini.backup")
        laptop, mini = (released.given_to(network.node(name)) for name in ("laptop", "mini"))
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        laptop.run("run", "--yes", "mini", "--", "sh", "-c", "exit 7", cwd=repository(laptop), code=7)
        mini.run("rule", "add", RULE)
        mini.run("config", "set", "runs", "mine")
        fields = ("task", "state", "exit_code", "argv", "created_at", "ended_at")
        (task,) = mini.ask("task", "list", "--all")
        before = {"id": mini.id, "task": {name: task[name] for name in fields}}
        mini.run("self", "backup", file, **SEALED)
        mini.end()

        new = network.node("new-mini")
        new.name = "mini"
        new.run("self", "restore", file, "--yes", **SEALED)
        new.up()
        assert lost(before, {"id": new.id, "task": new.ask("task", "show", task["task"])}) == []
        assert new.peer(laptop)["name"] == "laptop"
        assert [new.ask("config", "get", key)["value"] for key in ("rules", "runs")] == [[RULE], "mine"]
        assert (new.home / "gate/managed.json").exists(), "the migrations have run"
