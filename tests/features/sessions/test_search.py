"""``session search``: old conversations are on mini, Ana types on the laptop."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from tests.features.fleet import open_network
from tests.features.sessions.test_fleet import Agent, now_ms
from tests.process.nodes import Node, repository, until
from tests.support.fakes.conversation import KEY
from tests.support.fakes.transcripts import Claude, Codex, fake_uuid

DAY_MS = 86_400_000
OLD, CODEX = "3f1c9a52-0000-4000-8000-000000000001", fake_uuid("count")


@dataclass
class World:
    laptop: Node
    mini: Node


def search(node: Node, *words: str) -> list[Any]:
    return list(node.ask("session", "search", *words)["hits"])


def sessions(node: Node, *words: str) -> list[str]:
    return [hit["session"] for hit in search(node, *words)]


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("search")) as network:
        laptop, mini = nodes = [network.node(name) for name in ("laptop", "mini")]
        shop = str(repository(mini))
        old = Claude(OLD, cwd=shop, at_ms=now_ms() - 60 * DAY_MS)
        old.prompt(f"Why do pelicans round down? Log in with {KEY}")
        old.result(old.call("Bash", {"command": "grep walrus"}), "one walrus")
        old.attachment(type="queued_command", prompt="and spare the narwhals", commandMode="prompt")
        old.reply("The PELICANS use 銀行家の丸め処理 here.")
        old.write(mini.user / ".claude")
        codex = Codex("count", cwd=shop, at_ms=now_ms() - 30 * DAY_MS)
        codex.start("count the pelicans")
        codex.reply("There are twelve")
        codex.write(mini.user / ".codex")
        new = Claude("new-1", cwd=str(repository(laptop, "vault")), at_ms=now_ms() - 600_000)
        new.prompt("feed the pelicans \x1b]52;c;eA==\x07")
        new.reply()
        new.write(laptop.user / ".claude")
        for node in nodes:
            node.up(wait=False)
        for node in nodes:
            node.facts = node.first_line()
        network.pair(laptop, mini)
        until("all are found", lambda: len(sessions(laptop, "pelicans")) == 3)
        yield World(laptop, mini)


def test_each_session_of_each_machine_is_one_hit_and_the_newest_is_first(world: World) -> None:
    found = world.laptop.ask("session", "search", "Pelicans")
    assert [(hit["session"], hit["name"], hit["agent"], hit["project"], hit["role"]) for hit in found["hits"]] == [
        ("new-1", "laptop", "claude", "vault", "user"),
        (CODEX, "mini", "codex", "shop", "user"),
        (OLD, "mini", "claude", "shop", "assistant"),
    ]
    assert found["hits"][2]["snippet"] == "The PELICANS use 銀行家の丸め処理 here."
    assert found["hits"][2]["title"] == "Why do pelicans round down? Log in with <api-key>"
    assert (found["unheard"], found["partial"]) == ([], [])
    text = world.laptop.run("session", "search", "pelicans").out
    assert all(words in text for words in (OLD[:13], "you: count the pelicans", "claude: The PELICANS"))
    assert "\x1b" not in text


def test_words_and_options_choose_the_hits(world: World) -> None:
    for words, expected in {
        ("丸め",): [OLD],
        ("twelve",): [CODEX],
        ("round", "why"): [OLD],
        ("walrus",): [],
        ("pel.*",): [],
        ("pelicans", "--limit", "2"): ["new-1", CODEX],
        ("pelicans", "--project", "shop"): [CODEX, OLD],
        ("pelicans", "--machine", "laptop"): ["new-1"],
        ("pelicans", "--since", "40d", "--until", "1d"): [CODEX],
    }.items():
        assert sessions(world.laptop, *words) == expected, words
    for wrong in ([" "], ["x" * 2_000], ["a", "--limit", "0"], ["a", "--machine", "none"], ["a", "--until", "soon"]):
        world.laptop.fault("session", "search", *wrong, code=2)


def test_without_a_hit_the_best_sessions_of_all_machines_are_shown_but_not_piped(world: World) -> None:
    question = "When did we grep for a walrus among the pelicans?"
    answer = world.laptop.ask("session", "search", question)
    assert (answer["hits"], answer["partial"], len(answer["ranked"])) == ([], [], 3)
    assert (answer["ranked"][0]["session"], answer["ranked"][0]["snippet"]) == (OLD, "$ grep walrus")
    done = world.laptop.run("session", "search", question)
    assert done.out == ""
    assert "match best" in done.err
    assert "claude: $ grep walrus" in done.err
    assert "\x1b" not in done.err
    for text in ("pelicans", "???", KEY[-8:]):
        assert world.laptop.ask("session", "search", "--", text)["ranked"] == []
    longest = "".join(map(chr, range(0x4E00, 0x4E00 + 340)))
    assert world.laptop.ask("session", "search", longest)["partial"] == []


def test_few_hits_are_filled_up_but_not_in_a_pipe(world: World) -> None:
    answer = world.laptop.ask("session", "search", "feed", "pelicans")
    hits, ranked = ([hit["session"] for hit in answer[part]] for part in ("hits", "ranked"))
    assert (len(hits), sorted(hits + ranked)) == (1, sorted(["new-1", CODEX, OLD]))
    done = world.laptop.run("session", "search", "feed", "pelicans")
    assert [session[:8] in done.out for session in hits + ranked] == [True, False, False]
    assert all(session[:8] in done.err for session in ranked)
    assert world.laptop.ask("session", "search", "feed", "pelicans", "--limit", "1")["ranked"] == []


def test_words_typed_during_a_turn_are_found_and_shown(world: World) -> None:
    assert [(hit["session"], hit["role"]) for hit in search(world.laptop, "spare", "narwhals")] == [(OLD, "user")]
    assert "and spare the narwhals" in world.laptop.run("session", "show", OLD, "--turns").out


def test_no_part_of_a_secret_is_found(world: World) -> None:
    for text in (KEY, KEY[:9], KEY[-8:], f"with {KEY[:4]}", "api-key"):
        assert sessions(world.laptop, "--", text) == [], text
    assert "secrets" in world.laptop.run("session", "search", KEY).err


def test_a_hit_opens_although_its_machine_no_longer_lists_it(world: World) -> None:
    laptop = world.laptop
    assert OLD not in {row["session"] for row in laptop.ask("fleet", "--all")}
    shown = laptop.ask("session", "show", OLD)
    assert (shown["session"], shown["name"], shown["project"], shown["state"]) == (OLD, "mini", "shop", None)
    assert laptop.ask("session", "show", CODEX[:13], "--turns")[0]["parts"][0]["text"] == "count the pelicans"
    for words in ("session show", "session export", "show"):
        text = laptop.run(*words.split(), OLD[:8]).out
        assert "The PELICANS use" in text
        assert KEY[8:] not in text
    laptop.fault("session", "show", OLD[:7], code=2)


def test_an_agent_finds_and_opens_only_its_own_project(world: World) -> None:
    agent = Agent(world.laptop, "garden-1", repository(world.laptop, "garden"), "pelicans in the garden")
    until("it finds its own", lambda: "garden-1" in agent.run("session search pelicans")[1])
    said = agent.run("session search pelicans --limit 1 --json")[1] + agent.run("session search pelicans")[1]
    ranked = agent.run("session search walrus pelicans --json")[1]
    assert "garden-1" in ranked
    assert not any(words in said + ranked for words in ("new-1", OLD[:8], CODEX[:8]))
    for words in ("session search pelicans --project shop", f"session show {OLD}", f"session show {OLD} --turns"):
        code, said = agent.run(words)
        assert (code, "run it yourself" in said) == (5, True), said


def test_a_session_that_only_hooks_report_is_found_and_ranked(world: World) -> None:
    agent = Agent(world.laptop, "pond-1", repository(world.laptop, "pond"), "hello")
    agent.hook("UserPromptSubmit", session_id="unsaved-1", prompt="count the herons")
    until("it is found", lambda: sessions(world.laptop, "herons") == ["unsaved-1"])
    ranked = world.laptop.ask("session", "search", "a grey heron", "--project", "pond")["ranked"]
    assert [hit["snippet"] for hit in ranked] == ["count the herons"]


def test_a_machine_that_is_away_is_named(world: World) -> None:
    world.mini.run("down")
    assert world.laptop.ask("session", "search", "twelve")["unheard"] == ["mini"]
    said = world.laptop.run("session", "search", "twelve").err
    assert "no answer from mini" in said
    assert "no prompt or reply" not in said
    assert "no answer from mini" in world.laptop.fault("session", "show", OLD, code=2)["hint"]
