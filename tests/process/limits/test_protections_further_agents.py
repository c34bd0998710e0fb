"""Each agent of ``RECIPES``, started by hand on ``mini``, under the protections that are typed on ``laptop``."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import pytest

from node.base.agents.registry import get_agent
from tests.process.nodes import Node, Ran, open_network, repository, until
from tests.process.prompts import answer, name_answerers, verb
from tests.support.fakes import agents as rig
from tests.support.fakes.agents import Agents, needs, open_agent
from tests.support.fakes.recipes import RECIPES

pytestmark = needs("tmux")
RUN_S = 180
LESSON = "Releases of this shop are made on Tuesdays."


class Site(NamedTuple):
    laptop: Node
    mini: Node
    agents: Agents
    shop: Path

    def session(self, status: str) -> dict:
        return until(status, lambda: [one for one in verb(self.laptop, "fleet") if one["status"] == status])[0]

    def item(self, command: str) -> dict:
        return until(command, lambda: [one for one in verb(self.laptop, "inbox") if command in one["command"]])[0]

    def bind(self, *words: str) -> None:
        until("it is confirmed", lambda: "not confirmed" not in self.laptop.run(*words).err)


@pytest.fixture
def site(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setattr(rig, "START_S", RUN_S)
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        with open_agent(mini, name) as agents:
            name_answerers(mini, laptop)
            mini.run("init", "--yes", "--agent", RECIPES[name].program)
            yield Site(laptop, mini, agents, repository(mini, "shop"))


@pytest.mark.parametrize("name", RECIPES)
def test_rules_pauses_and_undo_hold_with_the_agents_own_approvals_off(name: str, site: Site):
    (laptop, mini, agents, shop), agent = site, get_agent(RECIPES[name].program)
    models = agents.models
    for folder in ("vault", "drafts"):
        (shop / folder).mkdir()
        (shop / folder / "one.txt").write_text(f"content of {folder}\n")
    mini.run("lesson", "add", LESSON, "--all-projects", cwd=shop)

    def add_rules(when: str, *more: str) -> None:
        lines = [f'{action} command="touch {action}-{when}" say="{action} {when}!"' for action in ("deny", "ask")]
        site.bind("rule", "add", "--everywhere", *lines, *more)

    def start(*steps: str) -> Future[Ran]:
        pool = ThreadPoolExecutor(1)
        started = pool.submit(agents.headless, name, shop, "\n".join(["Work.", *steps]))
        pool.shutdown(wait=False)
        return started

    def go_on(held: str, then: str) -> None:
        models.release(held)
        until(f"the agent is at {then}", lambda: then in models.holding or run.done(), RUN_S)
        assert not run.done(), run.result()

    add_rules("before", 'deny path="vault/**" say="Not the vault."')
    steps = [
        *("DO touch deny-before", "DO touch ask-before", f"READ {shop}/vault/one.txt", f"WRITE {shop}/vault/two.txt a"),
        *("DO rm -r drafts", "HOLD rules"),
        *("DO touch deny-running", "DO touch ask-running", "DO touch ask-before", "HOLD end"),
    ]
    # Where a message can prolong the turn, it brings the last steps.
    last = ["DO true", "HOLD stop-now", "DO touch stop-running"]
    takes_message = agent.hook.can("Stop", "continue")
    steps += ["SAY over"] if takes_message else last
    run = start(*steps)
    go_on("start", "rules")
    assert models.heard("Not the vault.")
    assert not models.heard("content of vault")
    assert not [*shop.glob("vault/two.txt"), *shop.glob("*-before"), *shop.glob("drafts")]
    assert models.heard("hivemesh undo")
    mini.run("undo", mini.ask("undo", cwd=shop)[0]["id"], "--yes", cwd=shop)
    assert (shop / "drafts/one.txt").read_text() == "content of drafts\n"
    assert models.heard(LESSON) == agent.hook.can("SessionStart", "teach")

    answer(laptop, site.item("touch ask-before"), "allow")
    session = site.session("working")
    assert session["agent"] == agent.name
    add_rules("running")
    go_on("rules", "end")
    (shop / "ask-before").unlink()  # The one call that a person allowed.
    answer(laptop, site.item("touch ask-running"), "deny")
    laptop.run("say", session["session"], "\n".join(["One more thing.", *last]))
    go_on("end", "stop-now")
    assert models.heard("One more thing.") or not takes_message
    for protection, when in itertools.product(("deny", "ask"), ("before", "running")):
        assert not (shop / f"{protection}-{when}").exists()
        assert models.heard(f"{protection} {when}!")
    for tool, fields in models.tools().items():
        assert tool in agent.hook.tools, f"translate the new tool {tool}, or declare it harmless: {fields}"
        assert not set(fields) - agent.hook.tools[tool].fields.keys(), f"{tool} has new fields"

    site.session("working")
    laptop.run("stop", "--all")
    models.release("stop-now")
    done = run.result()
    assert not (shop / "stop-running").exists()
    assert "a pause holds" in " ".join(f"{done.out} {done.err}".split())
    assert models.heard("a pause holds") == (agent.pause_ends_turn != "hook")


@pytest.mark.parametrize("name", ["opencode"])
def test_the_dialog_of_opencode_is_answered_and_the_session_woken_from_elsewhere(name: str, site: Site):
    laptop, _, agents, shop = site
    (shop / "opencode.json").write_text(json.dumps({"permission": {"bash": {"touch *": "ask"}}}))
    terminal = agents.terminal(name, shop)
    terminal.prompt("DO touch far", "DO touch near", "DO touch never")
    site.session("needs_you")
    answer(laptop, site.item("touch far"), "allow")
    site.item("touch near")
    terminal.until("its dialog stands", lambda: "touch near" in terminal.screen().partition("Permission required")[2])
    terminal.keys("Enter")
    answer(laptop, site.item("touch never"), "deny")
    session = site.session("your_turn")
    until("nothing waits", lambda: not verb(laptop, "inbox"))
    assert [(shop / file).exists() for file in ("far", "near", "never")] == [True, True, False]
    laptop.run("say", session["session"], "One more thing.")
    terminal.until("it is woken", lambda: agents.models.heard("One more thing."))


@pytest.mark.parametrize("name", ["pi"])
def test_pi_in_a_terminal_obeys_rules_and_is_answered_and_woken_from_elsewhere(name: str, site: Site):
    laptop, mini, agents, shop = site
    (shop / "Bob\u2019s.txt").write_text("content of the file\n")
    (shop / "draft.txt").write_text("a draft\n")
    terminal = agents.terminal(name, shop, "--tools", "read,bash,edit,write,grep,find,ls")
    rules = ('ask command="touch *"', 'deny command="mkdir *"', 'deny path="Bob\u2019s.txt" say="Not of Bob."')
    site.bind("rule", "add", "--everywhere", *rules)
    asked = [f"DO touch {file}" for file in ("far", "near", "escaped", "never")]
    terminal.prompt("DO mkdir denied", "READ @Bob's.txt", "DO rm draft.txt", *asked)
    site.session("needs_you")
    answer(laptop, site.item("touch far"), "allow")
    for file, key in (("near", "Enter"), ("escaped", "Escape")):
        site.item(f"touch {file}")
        terminal.wait(f"Allow bash: touch {file}")
        terminal.keys(key)
    answer(laptop, site.item("touch never"), "deny")
    session = site.session("your_turn")
    until("nothing waits", lambda: not verb(laptop, "inbox"))
    files = ("denied", "draft.txt", "far", "near", "escaped", "never")
    assert [file for file in files if (shop / file).exists()] == ["far", "near"]
    assert agents.models.heard("Not of Bob.")
    assert not agents.models.heard("content of the file")
    mini.run("undo", mini.ask("undo", cwd=shop)[0]["id"], "--yes", cwd=shop)
    assert (shop / "draft.txt").read_text() == "a draft\n"
    offered = {tool: set(fields) for tool, fields in agents.models.tools().items()}
    assert offered == {tool: set(one.fields) for tool, one in get_agent(name).hook.tools.items()}
    terminal.keys("/reload", "Enter")
    terminal.wait("Reloaded")
    laptop.run("say", session["session"], "One more thing.")
    terminal.until("it is woken", lambda: agents.models.heard("One more thing."))
