"""Forgetting lessons together with the words that they were learned from."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any

from node.base.home.paths import find_home
from node.cli.client import call
from tests.fakes.transcripts import Claude
from tests.features.fleet import open_network
from tests.process.nodes import Node, repository, until
from tests.process.prompts import verb


def lessons(node: Node) -> dict[str, Any]:
    return {row["lesson"]: row for row in call(find_home(str(node.home), {}), "hive.lessons")}


def is_erased(node: Node) -> bool:
    return b"Quokkaberg" not in node.bytes_at_rest()


def test_the_words_of_a_deleted_transcript_are_in_no_file_once_its_lesson_is_forgotten(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        nodes = laptop, _ = network.mesh("laptop", "mini")
        made = Claude(
            "878b8a5e-53c6-40b4-abe0-fe7277a0f891", str(repository(laptop)), at_ms=int(time.time() * 1000) - 60_000
        )
        made.prompt("run ./deploy Quokkaberg now")
        made.approved(made.call("Bash", {"command": "./deploy Quokkaberg"}))
        made.reply("Quokkaberg is deployed")
        path = made.write(laptop.user / ".claude")
        verb(laptop, "hive.learn")
        until("both show the title", lambda: all("Quokkaberg" in str(verb(node, "fleet", all=True)) for node in nodes))
        path.unlink()
        until("neither shows it", lambda: not any("Quokkaberg" in str(verb(node, "fleet", all=True)) for node in nodes))
        laptop.ask("lesson", "remove", *lessons(laptop))
        until("it is in no file", lambda: all(map(is_erased, nodes)))
