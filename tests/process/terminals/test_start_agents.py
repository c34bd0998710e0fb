"""A phone starts the real agents, and lets them wait or the other one go on when a quota ends.

The nodes are threads of the test, so that the phone ``far`` can have the rights of one behind a relay.
"""

from __future__ import annotations

import json
import shutil
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.web.tokens import ORDINARY_ONLY, Token
from tests.features.fleet import open_network
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import ask, needs_tmux, picture, row_of, wait_for
from tests.support.fakes.agents import Agents, needs, open_agents
from tests.support.fakes.checkouts import write
from tests.support.fakes.phones import Authority, Visitor
from tests.support.fakes.ports import free_port

pytestmark = [
    needs_tmux,
    needs("claude", "codex"),
    pytest.mark.skipif(shutil.which("bwrap") is None, reason="bubblewrap is not installed"),
]
HANDED_OVER = "whose quota is used up."
API = ("--api", "127.0.0.1:0")


@dataclass
class Scene:
    """``laptop`` has the phones, and both machines have both agents."""

    laptop: Node
    mini: Node
    agents: dict[str, Agents]
    far: Visitor
    near: Visitor

    def project(self, host: Node, name: str) -> tuple[Path, str]:
        """Make a repository in which somebody has worked; returns it with its key."""
        folder = repository(host, name)
        write(folder, {".gitignore": ".env\n", ".env": "KEY=1"})
        git(host, folder, "config", "user.name", "Ana")
        git(host, folder, "config", "user.email", "ana@example.invalid")
        git(host, folder, "add", "-A")
        git(host, folder, "commit", "-qm", "ignore")
        ask(host, "terminal.new", agent="shell", cwd=str(folder))
        offer = self.get(self.near, f"/api/start?node={host.name}")
        return folder, next(one["key"] for one in offer["projects"] if one["project"] == name)

    def get(self, phone: Visitor, path: str, body: object = None) -> Any:
        status, reply = phone.ask(path, body)
        assert status in (200, 201), reply
        return reply

    def reaches(self, host: Node, terminal: str, status: str, **fields: object) -> Any:
        wanted = {"status": status, **fields}.items()

        def look() -> Any:
            row = row_of(self.laptop, terminal, without_git=True)
            return row.items() >= wanted and row["session"] and row

        try:
            return until(f"it is {status}", look, 70)
        except AssertionError as late:
            shown = f"{row_of(self.laptop, terminal)}\n{ask(self.laptop, 'inbox')}\n{picture(host, terminal).rstrip()}"
            raise AssertionError(f"{late}\n{shown}") from None

    def item(self, phone: Visitor, **fields: object) -> Any:
        def look() -> Any:
            return next((one for one in self.get(phone, "/api/inbox") if one.items() >= fields.items()), None)

        return until(f"an item has {fields}", look, 70)

    def choose(self, phone: Visitor, item: Any, word: str) -> Any:
        """Answer as the page does, with the first choice that has a word."""
        labels = [choice["label"] for choice in item["asked"][0]["choices"]]
        number = next(at for at, label in enumerate(labels, 1) if word in label)
        body = {"answer": "choose", "digest": item["digest"], "choices": [str(number)], "words": [""]}
        return self.get(phone, f"/api/inbox/{item['id']}", body)

    def use_up(self, host: Node, phone: Visitor, row: Any, reset_in_s: int) -> Any:
        """Let a session's next prompt be refused; returns its item."""
        models = self.agents[host.name].models
        models.quota = {"5h": (100, int(time.time()) + reset_in_s)}
        self.get(phone, f"/api/sessions/{row['session']}/say", {"text": "Now the second half.\nSAY after the reset"})
        item = self.item(phone, session=row["session"], mode="decision")
        models.quota = {}
        return item


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    rights = Token.rights.fget
    with open_network(tmp_path_factory.mktemp("start")) as network, pytest.MonkeyPatch.context() as patch:
        relayed = property(lambda token: rights(token) | ({ORDINARY_ONLY} if token.name == "far" else set()))
        patch.setattr(Token, "rights", relayed)
        laptop, mini, authority = network.node("laptop"), network.node("mini"), Authority(network.folder)
        authority.issue("127.0.0.1")
        with open_agents(laptop) as of_laptop, open_agents(mini) as of_mini:
            of_mini.skip_offer_of_auto_mode()
            for node, agents in ((laptop, of_laptop), (mini, of_mini)):
                node.settings = """rules = ['ask command="git commit"']\nterminals.allow = "mine"\n"""
                node.environ |= {name: value for name, value in agents.environ.items() if name != "ANTHROPIC_API_KEY"}
                node.environ |= {"OPENAI_BASE_URL": f"http://{agents.models.address}/v1", "OPENAI_API_KEY": node.name}
                # Only a subscription has a quota.
                settings = {"env": {"CLAUDE_CODE_OAUTH_TOKEN": f"sk-ant-oat01-{node.name}"}}
                settings |= {"prefersReducedMotion": True, "permissions": {"defaultMode": "acceptEdits"}}
                (node.user / ".claude/settings.json").write_text(json.dumps(settings))
            laptop.environ["SSL_CERT_FILE"] = str(authority.file)
            laptop.settings += (
                f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
                f'key = "{authority.key_file}"\n'
            )
            network.pair(laptop.up(*API), mini.up())
            mini.run("config", "add", "sessions.answer_from", "laptop")
            laptop.run("spend", "limit", "20", "--per", "day")
            consents = dict.fromkeys(("say", "manage", "allow_asked", "start"), True)
            far, near = (
                Visitor(ask(laptop, "dashboard.phone", name=name, **consents)["url"], authority).login()
                for name in ("far", "near")
            )
            yield Scene(laptop, mini, {"laptop": of_laptop, "mini": of_mini}, far, near)


@pytest.fixture
def scene(fleet: Scene) -> Iterator[Scene]:
    yield fleet
    for node in (fleet.laptop, fleet.mini):
        ask(node, "terminal.close_all")
        fleet.agents[node.name].models.quota = {}


def test_a_phone_trusts_a_new_work_tree_and_claude_goes_on_by_itself_at_the_reset_after_a_restart(scene: Scene):
    mini, phone = scene.mini, scene.near
    folder, key = scene.project(mini, "near")
    write(folder, {".worktreeinclude": ".env\n"})
    wanted = {"node": "mini", "project": key, "agent": "claude", "prompt": "Begin.\nSAY begun", "worktree": "fix"}
    started = scene.get(phone, "/api/start", wanted)
    terminal = started["terminal"]
    assert "copied by .worktreeinclude: .env" in started["notes"]
    item = scene.item(phone, task=terminal, starts="outside")
    assert scene.far.ask(f"/api/inbox/{item['id']}", {"answer": "1", "digest": item["digest"]})[0] == 403
    scene.choose(phone, item, "rust")
    row = scene.reaches(mini, terminal, "your_turn", last_words="begun", branch="fix")

    models = scene.agents["mini"].models
    models.seen.clear()
    scene.choose(phone, scene.use_up(mini, phone, row, 30), "wait")
    mini.end()
    mini.up(listen=mini.facts["listen"][0])
    until("it continues by itself", lambda: models.heard("usage limit has reset"), 240)
    scene.reaches(mini, terminal, "your_turn", last_words="after the reset")
    assert not models.heard("The quota has been reset")
    assert ask(mini, "inbox") == []


def stop_and_redirect(scene: Scene, agent: str, model: str) -> tuple[Path, Any]:
    """Stop an agent in a copy on ``mini`` during a command, and let it go on; returns the project and its row."""
    laptop, mini, phone = scene.laptop, scene.mini, scene.far
    folder, key = scene.project(mini, f"stopped-{agent}")
    prompt = "Build it.\nDO echo half > half.txt; sleep 600"
    wanted = {"node": "mini", "project": key, "agent": agent, "model": model, "prompt": prompt}
    terminal = scene.get(phone, "/api/start", wanted)["terminal"]

    def has_begun() -> bool:
        for item in scene.get(phone, "/api/inbox"):
            phone.ask(f"/api/inbox/{item['id']}", {"answer": "allow", "digest": item["digest"]})
        return any(mini.home.glob(f"tasks/{terminal[:16]}-0/tree/half.txt"))

    until("its command runs", has_begun, 70)
    session = until("it is listed", lambda: row_of(laptop, terminal, without_git=True).get("session"))
    [stopped] = scene.get(phone, f"/api/sessions/{session}/stop", {"now": True})["stopped"]
    assert any("sleep 600" in command for command in stopped["ended"]), stopped
    scene.get(phone, f"/api/sessions/{session}/say", {"text": "Do not build.\nSAY redirected\n", "resume": True})
    row = scene.reaches(mini, terminal, "your_turn", last_words="redirected")
    return folder, row


def test_a_copy_is_stopped_redirected_and_goes_on_to_another_machine(scene: Scene):
    laptop, mini, phone = scene.laptop, scene.mini, scene.far
    folder, row = stop_and_redirect(scene, "claude", "opus")
    assert "opus" in row["model"]

    models = scene.agents["laptop"].models
    models.scripts[HANDED_OVER] = "DO cp half.txt whole.txt\nSAY both halves"
    scene.choose(phone, scene.use_up(mini, phone, row, 3_600), "codex on laptop")
    [other] = until(
        "it is listed",
        lambda: [
            one["terminal"]
            for one in ask(laptop, "fleet", without_git=True)
            if one["last_words"] == "both halves" and one["name"] == "laptop" and one["project"] == folder.name
        ],
        70,
    )
    assert models.heard('A later prompt of the user: "Do not build.')
    for result in (row["terminal"], other):
        mini.run("apply", result, "--yes", cwd=folder)
    assert [(folder / name).read_text() for name in ("half.txt", "whole.txt")] == ["half\n"] * 2
    models.scripts.clear()


def test_codex_in_a_sandbox_leaves_its_own_dialog_at_the_reset(scene: Scene):
    laptop, phone = scene.laptop, scene.far
    wanted = {"project": scene.project(laptop, "waits")[1], "agent": "codex", "prompt": "Begin.\nSAY begun"}
    terminal = scene.get(phone, "/api/start", wanted)["terminal"]
    row = scene.reaches(laptop, terminal, "your_turn", last_words="begun")
    scene.choose(phone, scene.use_up(laptop, phone, row, 25), "wait")
    wait_for(laptop, terminal, "Switch to")
    laptop.end()
    laptop.up(*API, listen=laptop.facts["listen"][0])
    scene.reaches(laptop, terminal, "your_turn", last_words="after the reset")
    assert scene.agents["laptop"].models.heard("The quota has been reset")
    assert ask(laptop, "inbox") == []
