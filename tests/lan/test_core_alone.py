"""Nodes with the core alone do the five jobs of the README."""

from __future__ import annotations

import json
import subprocess
import time
import uuid
from pathlib import Path

from tests.fakes.transcripts import Claude
from tests.lan.lab import open_lab
from tests.lan.machines import Machine, join, until


class CoreMachine(Machine):
    """A machine whose node runs in the foreground, since a daemon would load the usual features."""

    def start(self) -> subprocess.Popen[bytes]:
        words = self.words("up", "--json", "--name", self.name, "--runs", "mine")
        words[words.index("node.cli.entry")] = "tests.lan.core_alone"
        command = self._lab.command(self.name, *words)
        node = subprocess.Popen(command, env=self._lab.environment(), stdout=subprocess.PIPE)
        assert json.loads(node.stdout.readline())["name"] == self.name
        return node

    def up(self) -> None:
        """It is running already."""


def make_shop(folder: Path) -> Path:
    folder.mkdir()
    (folder / "README.md").write_text("# Shop\n\n## Prices\n\nPrices are stored as whole cents.\n")
    identity = ["-c", "user.name=Ana", "-c", "user.email=ana@example.com"]
    for words in (["init", "-q"], ["add", "."], [*identity, "commit", "-qm", "Begin"]):
        subprocess.run(["git", *words], cwd=folder, check=True)
    return folder


def test_the_core_finds_joins_gossips_runs_and_answers(tmp_path: Path) -> None:
    shop = make_shop(tmp_path / "shop")
    with open_lab("ana", "mini") as lab:
        ana, mini = CoreMachine(lab, "ana", tmp_path), CoreMachine(lab, "mini", tmp_path)
        session = Claude(str(uuid.uuid4()), str(shop), at_ms=int(time.time() * 1000))
        session.prompt("round the prices")
        session.reply("They are rounded.")
        session.write(tmp_path / "ana" / ".claude")
        with ana.start() as first, mini.start() as second:
            try:
                join(ana, mini)
                assert ana.command("job", "list")[0] != 0, "a feature outside the core answers"

                ana.ask("lesson", "add", "--project", "shop", "Prices are whole cents.")
                until("mini has the lesson", lambda: "whole cents" in json.dumps(mini.ask("lesson", "list")))
                until("mini lists the session", lambda: "round the prices" in json.dumps(mini.ask("fleet", "--all")))

                code, out, err = ana.command("run", "mini", "--", "cat", "README.md", folder=shop)
                assert (code, out) == (0, (shop / "README.md").read_text()), err

                ana.ask("share", "index", "build", str(shop), "--project", "shop")
                ana.ask("config", "set", "query.tls", "off")
                ana.ask("config", "set", "query.serve", "127.0.0.1:9880")
                token = ana.ask("share", "add", "--outsider", "shop", "--label", "partner")["token"]
                ask = ["curl", "-sS", "--noproxy", "*", "--config", "-", "http://127.0.0.1:9880/v1/projects/shop/ask"]
                ask += ["--json", json.dumps({"question": "how are prices stored?"})]
                header = f'header = "Authorization: Bearer {token}"'
                reply = subprocess.run(
                    lab.command("ana", *ask), input=header, capture_output=True, text=True, check=True
                )
                assert "Prices are stored as whole cents." in json.loads(reply.stdout)["answers"][0]["text"]
                assert [line for line in ana.ask("status")["warnings"] if "unexpected" in line] == []
            finally:
                first.terminate()
                second.terminate()
        assert (first.returncode, second.returncode) == (0, 0)
