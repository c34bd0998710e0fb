"""What version 0.3.0 stored under a project's name stays with the repository that used it."""

from __future__ import annotations

from pathlib import Path

from tests.features.sessions.test_projects import make, questions
from tests.process.coordination import operate
from tests.process.nodes import open_network, until
from tests.released.installation import V0_3_0, restart_updated, uncompiled


def test_carried_files_and_lessons_outlast_the_update_and_a_namesake_gets_neither(tmp_path: Path):
    with open_network(tmp_path) as network:
        old = uncompiled(V0_3_0)
        laptop, mini = (old.given_to(network.node(name)) for name in ("laptop", "mini"))
        network.pair(laptop.up(), mini.up("--runs", "mine"))
        client, public = make(laptop, "client/api"), make(laptop, "public/api")
        (mini.home / "carry/api").mkdir(parents=True)
        (mini.home / "carry/api/.env").write_text("walrus\n")
        operate(mini, "config.set", key="tasks.carry", value=".env")
        operate(mini, "hive.teach", text="Feed the walrus.", project="api")

        def gets(folder: Path) -> tuple[bool, bool]:
            carried = laptop.run("run", "mini", "--", "cat", ".env", cwd=folder, code=None).out
            return "walrus" in carried, "walrus" in operate(mini, "hive.curriculum", cwd=str(folder))["text"]

        assert gets(client) == (True, True)
        restart_updated(laptop)
        laptop.let_receive(mini)
        laptop.run("lesson", "add", "Prices are cents.", "--project", "api", cwd=client)
        until("the old version reads a lesson with a repository", lambda: "cents" in str(operate(mini, "hive.lessons")))
        laptop.run("rule", "add", "--everywhere", 'deny project=api command="touch *"', cwd=client)
        until("and a line with one", lambda: "touch" in mini.run("rule", "list").out)

        restart_updated(mini, "--runs", "mine")
        until("they are linked", lambda: laptop.sees(mini))
        stored = mini.home / "gate/projects.json"
        until("both have their repository", lambda: stored.exists() and '"lessons"' in stored.read_text())
        assert (gets(public), gets(client)) == ((False, False), (True, True))
        assert len(questions(mini, "api")) == 4
        mini.run("rule", "assign", str(public), "--lessons")
        assert (gets(public), gets(client)) == ((False, True), (True, False))
        assert len(questions(mini, "api")) == 2
