"""Limits and rules for all machines, on three machines with the real hook."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from functools import partial

import pytest
import trio

from node.base.config.live import LiveSettings
from node.inbox.sources.questions import NodeQuestions, Proposal
from node.limits.everywhere import service
from tests.features.fleet import open_network
from tests.features.limits.test_budgets import verdict
from tests.features.limits.test_hold import AGENT, linked, up
from tests.process.budgets import Spender, items
from tests.process.nodes import Node, repository, until
from tests.process.prompts import answer
from tests.process.terminals import ask

DAY = "limit usd=3 per=day then=pause"
DENY = 'deny command="npm publish" say="Ask Ana"'


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Node]]:
    """``laptop`` may speak on ``mini``; no other machine may speak anywhere."""
    with open_network(tmp_path_factory.mktemp("everywhere")) as network:
        laptop, mini, tower = nodes = [network.node(name) for name in ("laptop", "mini", "tower")]
        for node in nodes:
            (node.user / ".claude/projects").mkdir(parents=True)
            repository(node, "shop")
        up(*nodes)
        for node in (mini, tower):
            node.ask("join", laptop.invite()["link"])
        linked(*nodes)
        for node in nodes:
            node.run("init", "--yes", "--agent", "claude")
        mini.ask("config", "add", "sessions.answer_from", "laptop")
        yield nodes


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """A change returns once all have confirmed it, which on a busy machine takes longer than a person is kept."""
    monkeypatch.setattr(service, "CONFIRM_S", 25)


def lines(node: Node) -> list[str]:
    return [row["rule"] for row in node.ask("rule") if row["origin"] == "everywhere"]


def states(found: dict) -> dict[str, str]:
    return {one["name"]: "keeps" if one["keeps"] else one["state"] for one in found["machines"]}


def test_a_limit_stops_all_three_also_one_that_was_away_and_only_a_speaker_loosens_it(fleet):
    laptop, mini, tower = fleet
    tower.end()
    until("tower is away", lambda: states(laptop.ask("spend", "limit", "3", "--per", "day"))["tower"] == "away")
    assert laptop.run("spend", "limit", "3", "--per", "day").err.splitlines()[:2] == [
        "applies to laptop, mini",
        "tower is away, and gets this when it is back",
    ]
    until("the limit names who is unheard", lambda: ask(laptop, "spend")["limits"][0]["unheard"] == ["tower"])
    first, second = (Spender(node, node.user / "shop").spend(1) for node in (laptop, mini))
    verdict(second, "none")
    verdict(first.spend(1_000_000), "end_turn")
    until("mini has the sum", lambda: ask(mini, "spend")["limits"][0]["used_pct"] >= 100)
    assert "of $3.00 used today" in verdict(second, "end_turn")
    up(tower)
    until("tower has both", lambda: any(one["used_pct"] >= 100 for one in ask(tower, "spend")["limits"]))
    assert {one["name"] for one in items(laptop, "limit of $3.00")} <= {"laptop", "mini"}, "nothing waits on tower"
    third = Spender(tower, tower.user / "shop").spend(1)
    assert "of $3.00 used today" in verdict(third, "end_turn")
    linked(*fleet)

    def covered() -> list[set[str]]:
        return [{one["name"] for one in item["covers"]} for item in items(laptop, "limit of $3.00")]

    until("one item stands for all", lambda: covered() == [{"mini", "tower"}])
    assert "agents wait for this on mini, tower too" in laptop.run("inbox").out
    note = laptop.ask("allow", items(laptop, "limit of $3.00")[0]["id"])["note"]
    assert "tower still waits" in note
    assert "mini" not in note
    until("one yes settles both", lambda: {one["name"] for one in items(laptop, "limit of $3.00")} == {"tower"})
    until("mini may go on", lambda: ask(mini, "spend")["limits"][0]["limit_usd"] > 6)
    verdict(second, "none")
    assert " of $6." in mini.run("spend").out
    raised = laptop.ask("spend", "limit", "50", "--per", "day")
    assert states(raised) == {"laptop": "bound", "mini": "bound", "tower": "keeps"}
    assert lines(laptop) == lines(mini) == [raised["added"]]
    assert "of $3.00" in verdict(third, "end_turn")
    said = laptop.run("rule").err
    assert f"tower keeps the removed line: {DAY}" in said
    tower.ask(*shlex.split(raised["machines"][2]["mend"])[1:])
    until("tower follows", lambda: lines(tower) == [raised["added"]])
    verdict(third, "none")
    assert "no longer applies to laptop, mini, tower" in laptop.run("spend", "limit", "--remove").err
    tower.ask("config", "set", "sessions.answer_from", "")


def test_only_a_speaker_answers_a_limit_elsewhere(fleet):
    laptop, mini, tower = fleet
    laptop.ask("spend", "limit", "2", "--per", "project", "--project", "borrowed")
    there = Spender(mini, repository(mini, "borrowed")).spend(1_000_000)
    verdict(there, "end_turn")

    def of_mini(node: Node) -> dict:
        listed = partial(ask, node, "inbox", covered=True)
        return until("it is listed", lambda: [one for one in listed() if one["name"] == "mini"])[0]

    assert [of_mini(node)["can_answer"] for node in (laptop, tower)] == [True, False]
    tower.fault("allow", of_mini(tower)["id"], code=5)
    answer(laptop, of_mini(laptop), "allow")
    verdict(there, "none")
    for node in (laptop, tower):
        node.ask("rule", "remove", "1")


def test_a_machine_without_hooks_is_named_with_a_fix_that_works(fleet):
    laptop, mini, tower = fleet
    mini.run("init", "--remove", "--yes")
    said = laptop.run("rule", "add", "--everywhere", DENY).err.splitlines()
    assert said == [
        "applies to laptop, tower",
        "not enforced for all agents on mini:",
        "  no hooks for sessions started by hand: Claude Code",
        "    to fix, type there: hivemesh init --all-logins",
    ]
    for command in ("rule", "status", "fleet"):
        ran = laptop.run(command)
        assert "for all agents on mini" in ran.out + ran.err
    settings = (mini.home / "config.toml").read_text()
    assert "applies" not in mini.run("rule", "add", "deny tool=Write").err
    (mini.home / "config.toml").write_text(settings)
    mini.run("config", "reload")
    mini.run(*said[-1].partition("hivemesh ")[2].split(), "--yes")
    until("mini reports it", lambda: mini.ask("status") and not laptop.run("rule").err)
    assert laptop.run("rule", "add", "--everywhere", DENY).err == "applies to laptop, mini, tower\n"
    for node in (laptop, tower):
        node.ask("rule", "remove", "1")


def test_a_machine_that_cannot_write_its_rules_is_not_called_bound(fleet):
    laptop, mini, tower = fleet
    (path := mini.home / "gate/rules.json").unlink()
    path.mkdir()
    row = laptop.ask("rule", "add", "--everywhere", DENY)["machines"][1]
    path.rmdir()
    assert (row["name"], row["enforced"], [gap["kind"] for gap in row["gaps"]]) == ("mini", False, ["outdated"])
    for node in (laptop, tower):
        node.ask("rule", "remove", "1")


def test_a_rule_travels_and_a_removal_does_not_borrow_the_right_of_another_machine(fleet):
    laptop, mini, tower = fleet
    tower.ask("config", "add", "sessions.answer_from", "mini")
    settings = (mini.home / "config.toml").read_text()
    (mini.home / "config.toml").write_text('rules = ["allow tool=Bash"]\n' + settings)
    assert set(states(laptop.ask("rule", "add", "--everywhere", DENY)).values()) == {"bound"}
    one = Spender(mini, mini.user / "shop")
    assert one.call("npm publish")[0] == "deny"
    assert "Unchecked text from one of the user's machines" in one.call("npm publish")[1]
    assert one.call("make")[0] == "none", "the line has applied an edit of the settings"
    assert mini.fault("rule", "add", "deny tool=Write", code=5, **AGENT)["message"].endswith("not applied yet")
    (mini.home / "config.toml").write_text(settings)

    assert states(mini.ask("rule", "remove", "1")) == {"mini": "bound", "laptop": "keeps", "tower": "bound"}
    assert "mini does not apply a line that was removed" in laptop.run("rule").err
    assert set(states(laptop.ask("rule", "add", "--everywhere", DENY)).values()) == {"bound"}
    assert states(laptop.ask("rule", "remove", "1")) == {"laptop": "bound", "mini": "bound", "tower": "keeps"}
    assert (lines(mini), lines(tower)) == ([], [DENY])
    tower.ask("rule", "remove", "1")
    tower.ask("config", "set", "sessions.answer_from", "")


def test_a_when_line_pauses_a_session_elsewhere(fleet):
    laptop, mini, tower = fleet
    one = Spender(mini, repository(mini, "costly")).spend(1_000_000)
    laptop.ask("rule", "add", "--everywhere", "when cost_usd=2 project=costly then=pause")
    until("it is paused", lambda: items(mini, one.id[:8]))
    assert one.call()[0] == "end_turn"
    for node in (laptop, tower):
        node.ask("rule", "remove", "1")
    until("it goes on", lambda: one.call()[0] == "none")


def test_only_caution_travels_and_only_from_a_person(fleet):
    laptop, mini, _ = fleet
    acts = ("end", "restart", "compact", "run:id", "say:hello", "webhook:https://example.invalid/a")
    for line in (
        "allow tool=Bash",
        "waive danger=publish project=shop",
        f"deny command={'x' * 400}",
        *(f"when errors=1 then={act}" for act in acts),
    ):
        laptop.fault("rule", "add", "--everywhere", DENY, line, code=2)
    laptop.fault("rule", "add", "--everywhere", *(f"deny command={number:0300}" for number in range(20)), code=5)
    laptop.fault("rule", "add", "--everywhere", DENY, code=5, **AGENT)
    assert laptop.ask("rule") == mini.ask("rule") == []


@pytest.mark.parametrize(
    "words",
    [("rule", "add", DAY), ("spend", "limit", "--quota", "90"), ("init", "--no-hooks", "--weekly-usd", "70")],
    ids=lambda words: words[0],
)
def test_a_local_limit_names_the_command_that_widens_it(fleet, words):
    laptop, mini, tower = fleet
    (command,) = (line for line in laptop.run(*words).err.splitlines() if "--everywhere" in line)
    assert command in laptop.run("rule").err
    assert [row["origin"] for row in laptop.ask("rule")] == ["own"]
    assert lines(mini) == []
    laptop.ask(*(words := shlex.split(command))[words.index("rule") :])
    assert [row["rule"] for row in laptop.ask("rule")] == lines(mini) == lines(tower) == [words[-1]]
    for node in (laptop, tower):
        node.ask("rule", "remove", "1")


def test_a_limit_set_while_the_node_is_down_travels_later_and_outlives_a_damaged_file(fleet):
    laptop, mini, tower = fleet
    tower.end()
    assert "your others once HiveMesh runs" in tower.run("spend", "limit", "900", "--per", "week").err
    up(tower)
    wanted = until("it has arrived", lambda: lines(laptop) and lines(mini))
    mini.end()
    (mini.home / "gate/everywhere.json").write_text("{")
    up(mini)
    until("it is back", lambda: lines(mini) == wanted)


def test_a_worker_is_bound_too_and_binds_nobody(tmp_path):
    with open_network(tmp_path) as network:
        laptop, box = nodes = [network.node(name) for name in ("laptop", "box")]
        up(*nodes)
        box.ask("join", laptop.ask("invite", "--role", "worker")["link"])
        linked(*nodes)
        laptop.ask("rule", "add", "--everywhere", DENY)
        until("the worker has it", lambda: lines(box) == [DENY])
        assert states(box.ask("spend", "limit", "3", "--per", "day")) == {"box": "bound", "laptop": "refused"}
        assert lines(laptop) == [DENY]


def test_a_limit_that_is_already_reached_never_shows_the_item_of_an_idle_machine(tmp_path, monkeypatch):
    asked: list[Proposal] = []
    ask_person, edit_shared = NodeQuestions.ask_person, LiveSettings.edit_shared

    async def record(questions: NodeQuestions, proposal: Proposal) -> str:
        asked.append(proposal)
        return await ask_person(questions, proposal)

    async def edit_on_a_slow_disk(*arguments) -> None:
        await edit_shared(*arguments)
        await trio.to_thread.run_sync(until, "the new limit is counted", lambda: asked)

    monkeypatch.setattr(LiveSettings, "edit_shared", edit_on_a_slow_disk)
    # The next count replaces a wrong item, so reading the inbox could miss it.
    monkeypatch.setattr(NodeQuestions, "ask_person", record)
    with open_network(tmp_path) as network:
        laptop, mini = nodes = [network.node(name) for name in ("laptop", "mini")]
        Spender(laptop, repository(laptop, "shop")).spend(1_000_000)
        up(*nodes)
        mini.ask("join", laptop.ask("invite", "--trust")["link"])
        linked(*nodes)
        until("both have the sum", lambda: all("$3.00" in node.run("spend").out for node in nodes))
        laptop.ask("spend", "limit", "2", "--per", "day")
        until("both ask", lambda: all(items(node, "limit of $2.00") for node in nodes))
    assert {one.published for one in asked if "limit of $2.00" in one.what} == {False}
