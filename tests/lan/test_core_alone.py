"""Nodes with the core alone do the five jobs of the README."""

from __future__ import annotations

import json
import subprocess
import time
import uuid
from pathlib import Path

from tests.lan.machines import join, open_lan
from tests.process.nodes import until
from tests.support.fakes.transcripts import Claude

CORE_ALONE = (str(Path(__file__).with_name("core_alone.py")),)
"""It is not forked, since the server of the forks has loaded all features."""


def make_shop(folder: Path) -> Path:
    folder.mkdir()
    (folder / "README.md").write_text("# Shop\n\n## Prices\n\nPrices are stored as whole cents.\n")
    identity = ["-c", "user.name=Ana", "-c", "user.email=ana@example.com"]
    for words in (["init", "-q"], ["add", "."], [*identity, "commit", "-qm", "Begin"]):
        subprocess.run(["git", *words], cwd=folder, check=True)
    return folder


def test_the_core_finds_joins_gossips_runs_and_answers(tmp_path: Path) -> None:
    shop = make_shop(tmp_path / "shop")
    with open_lan(tmp_path, "ana", "mini") as (lab, (ana, mini)):
        session = Claude(str(uuid.uuid4()), str(shop), at_ms=int(time.time() * 1000))
        session.prompt("round the prices")
        session.reply("They are rounded.")
        session.write(ana.user / ".claude")
        for machine in (ana, mini):
            machine.settings = ""  # With the sandbox.
            machine.up("--runs", "mine", through=CORE_ALONE)
        join(ana, mini)
        assert ana.run("job", "list", code=None).code != 0, "a feature outside the core answers"

        ana.ask("lesson", "add", "--project", "shop", "Prices are whole cents.")
        until("mini has the lesson", lambda: "whole cents" in json.dumps(mini.ask("lesson", "list")))
        until("mini lists the session", lambda: "round the prices" in json.dumps(mini.ask("fleet", "--all")))

        assert ana.run("run", "mini", "--", "cat", "README.md", cwd=shop).out == (shop / "README.md").read_text()

        ana.ask("share", "index", "build", str(shop), "--project", "shop")
        ana.ask("config", "set", "query.tls", "off")
        ana.ask("config", "set", "query.serve", "127.0.0.1:9880")
        token = ana.ask("share", "add", "--outsider", "shop", "--label", "partner")["token"]
        ask = ["curl", "-sS", "--noproxy", "*", "--config", "-", "http://127.0.0.1:9880/v1/projects/shop/ask"]
        ask += ["--json", json.dumps({"question": "how are prices stored?"})]
        header = f'header = "Authorization: Bearer {token}"'
        reply = subprocess.run(lab.command("ana", *ask), input=header, capture_output=True, text=True, check=True)
        assert "Prices are stored as whole cents." in json.loads(reply.stdout)["answers"][0]["text"]
        assert [line for line in ana.ask("status")["warnings"] if "unexpected" in line] == []
        assert (ana.end(), mini.end()) == (0, 0)
