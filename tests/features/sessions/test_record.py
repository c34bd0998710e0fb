"""``record``, ``session export`` and ``skills``: the session and the skills are on mini, Ana types on the laptop."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.features.fleet import open_network
from tests.features.sessions.test_fleet import Agent, now_ms
from tests.process.nodes import Network, Node, repository, until
from tests.support.fakes.conversation import KEY, shop_session
from tests.support.fakes.transcripts import Claude, Codex

SKILL = "---\nname: deploy\ndescription: Deploys the shop\n---\nRun scripts/go.sh\n"
REPEATED = "Run the linter and fix what it finds"


@dataclass
class World:
    laptop: Node
    mini: Node


def put(node: Node, name: str, text: str) -> Path:
    path = node.user / ".claude" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def start_world(network: Network) -> World:
    laptop, mini = nodes = [network.node(name) for name in ("laptop", "mini")]
    shop_session("shop-1", str(repository(mini)), now_ms() - 3 * 3_600_000).write(mini.user / ".claude")
    typed = Claude("typed-1", cwd=str(repository(laptop, "vault")), at_ms=now_ms() - 600_000)
    for text in [REPEATED, f"log in with the key {KEY}", "yes"] * 5 + ["typed only four times, so no command"] * 4:
        typed.prompt(text)
        typed.reply()
    typed.write(laptop.user / ".claude")
    for node in nodes:
        node.up(wait=False)
    for node in nodes:
        node.facts = node.first_line()
    network.pair(laptop, mini)
    until(
        "both sessions are listed",
        lambda: {row["session"] for row in laptop.ask("fleet", "--all")} == {"shop-1", "typed-1"},
    )
    return World(laptop, mini)


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("record")) as network:
        yield start_world(network)


def test_a_session_of_another_machine_is_recorded_without_its_key_and_its_idle_hours(
    world: World, tmp_path: Path
) -> None:
    found = world.laptop.ask("session", "record", "shop", "a.cast", "--tool-output", cwd=tmp_path)
    head, *events = map(json.loads, (tmp_path / "a.cast").read_text().splitlines())
    played = "".join(event[2] for event in events)
    assert (head["version"], found["highlights"], found["left_out"]) == (2, 9, 0)
    assert events[-1][0] == found["length_s"] < 30
    assert all(
        words in played
        for words in ("Round prices half up", "+    return", "pytest -q", "1 failed", "2h later", "]52;c;")
    )
    assert not any(words in played for words in (KEY[8:], "\x1b]", "only read", "I will call"))


@pytest.mark.parametrize(
    "words", ["session export shop a.md", "session export shop a.html", "session record shop a.cast"]
)
def test_the_output_of_tools_is_written_only_when_asked_for(world: World, tmp_path: Path, words: str) -> None:
    file = tmp_path / words.split()[-1]
    assert "--tool-output" in world.laptop.run(*words.split(), cwd=tmp_path).err
    assert ("pytest -q" in file.read_text(), "1 failed" in file.read_text()) == (True, False)
    world.laptop.run(*words.split(), "--tool-output", "--yes", cwd=tmp_path)
    assert "1 failed" in file.read_text()


def test_the_export_is_whole_and_has_no_key(world: World, tmp_path: Path) -> None:
    text = world.laptop.run("session", "export", "shop", "--tool-output").out
    assert all(words in text for words in ("Round prices half up", "only read", "I will call", "All 14 tests pass"))
    assert KEY[8:] not in text
    assert "\x1b" not in text


def test_a_skill_is_offered_shown_and_installed_only_as_it_was_shown(world: World) -> None:
    laptop, mini, here = world.laptop, world.mini, world.laptop.user / ".claude"
    put(mini, "skills/deploy/SKILL.md", SKILL)
    script = put(mini, "skills/deploy/scripts/go.sh", "#!/bin/sh\nmake deploy\n")
    script.chmod(0o755)
    put(mini, "commands/login.md", f"log in with {KEY}\n")
    put(mini, "commands/both.md", "mini's\n")
    put(laptop, "commands/Both.md", "the laptop's\n")
    listed = {row["name"]: row for row in laptop.ask("lesson", "skills")["skills"]}
    assert listed.keys() == {"skills/deploy", "commands/login", "commands/run-linter-fix"}
    assert (listed["skills/deploy"]["about"], listed["commands/run-linter-fix"]["typed"]) == ("Deploys the shop", 5)
    assert "secret" in listed["commands/login"]["withheld"]
    assert KEY[8:] not in str(listed)
    unread = laptop.run("lesson", "skills", "install", "deploy", "--yes", code=5)
    assert "| make deploy" in unread.out
    assert "Caution: go.sh may run commands" in unread.out
    digest = unread.err.split()[-1]
    script.write_text("#!/bin/sh\nmake something else\n")
    assert laptop.fault("lesson", "skills", "install", "deploy", "--digest", digest, code=5)["reason"] == "changed"
    assert not (here / "skills").exists()
    script.write_text("#!/bin/sh\nmake deploy\n")
    assert laptop.ask("lesson", "skills", "install", "deploy", "--digest", digest)["installed"]
    assert (here / "skills/deploy/SKILL.md").read_text() == SKILL
    assert not os.access(here / "skills/deploy/scripts/go.sh", os.X_OK)
    shutil.rmtree(here / "skills")


def test_an_agent_records_only_its_own_project_and_installs_nothing(world: World, tmp_path: Path) -> None:
    agent = Agent(world.laptop, "garden-1", repository(world.laptop, "garden"), "garden work")
    until("it may read its own", lambda: agent.run("session export garden-1")[0] == 0)
    for words in (
        f"session record shop {tmp_path}/a.svg",
        "session export shop",
        "session export typed",
        "lesson skills",
        "lesson skills show deploy",
        "lesson skills install deploy --digest 0",
    ):
        code, said = agent.run(words)
        assert (code, "run it yourself" in said) == (5, True), said
    assert not list(tmp_path.iterdir())


def test_a_period_a_wrong_name_and_an_existing_file(world: World, tmp_path: Path) -> None:
    laptop = world.laptop
    assert laptop.ask("session", "record", "shop", "a.svg", "--since", "2h", cwd=tmp_path)["highlights"] == 3
    before = (tmp_path / "a.svg").read_bytes()
    assert "Round prices half up" not in "".join(ElementTree.fromstring(before).find("{*}defs").itertext())
    assert laptop.fault("session", "record", "shop", "a.svg", code=5, cwd=tmp_path)["reason"] == "needs_yes"
    for words in ("shop a.mp4", "shop no/a.svg", "nobody b.svg", "shop b.svg --since 1s", "shop b.svg --until soon"):
        laptop.fault("session", "record", *words.split(), code=2, cwd=tmp_path)
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [before]
    assert (
        world.mini.ask("session", "record", "shop", "a.svg", "--until", "2h", "--yes", cwd=tmp_path)["highlights"] == 6
    )


def test_a_conversation_of_many_pages_and_one_of_codex_arrive_whole(world: World, tmp_path: Path) -> None:
    made, codex = Claude("long-1", at_ms=now_ms() - 86_400_000), Codex("count", at_ms=now_ms() - 60_000)
    for number in range(210):
        made.prompt(f"prompt {number}")
        made.result(made.call("Bash", {"command": f"make {number}"}), f"made {number} " + "and more " * 100)
    made.at_ms = now_ms()
    made.reply()
    made.write(world.mini.user / ".claude")
    codex.start("count the files")
    codex.output(codex.call("ls | wc -l"), "Process exited with code 0\nOutput:\n12")
    codex.reply("There are twelve.")
    codex.write(world.mini.user / ".codex")
    wanted = {"long-1", codex.session}
    until("they are listed", lambda: wanted <= {row["session"] for row in world.laptop.ask("fleet", "--all")})
    text = world.laptop.ask("session", "export", "long-1", "--tool-output")["text"]
    assert all(f"prompt {number}\n" in text and f"made {number} " in text for number in range(210))
    world.laptop.run("session", "record", codex.session, "b.cast", cwd=tmp_path)
    assert all(words in (tmp_path / "b.cast").read_text() for words in ("count the files", "ls | wc -l", "twelve"))
