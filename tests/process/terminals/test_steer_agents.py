"""The real agents in terminals of ``mini``, answered and steered through the routes of ``laptop``'s page and phone."""

from __future__ import annotations

import json
import shutil
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

import pytest

import node.web
from tests.fakes.agents import Agents, needs, open_agents
from tests.fakes.http_client import Client
from tests.fakes.models import is_turn
from tests.fakes.phones import Authority, Visitor
from tests.fakes.ports import free_port
from tests.features.web.test_web import new_page
from tests.process.nodes import Node, repository, until
from tests.process.terminals import ask, needs_tmux, new, open_terminal_network, picture, row_of, tmux

pytestmark = [needs_tmux, needs("claude", "codex")]
PICTURE = Path(node.web.__file__).with_name("page") / "icon-192.png"
BOTH = ["claude", "codex"]
_NUMBERS = count()


@dataclass
class Scene:
    laptop: Node
    mini: Node
    agents: Agents
    page: Client
    phone: Visitor

    def folder(self) -> Path:
        return repository(self.mini, f"shop{next(_NUMBERS)}")

    def start(self, agent: str, folder: Path, prompt: str) -> str:
        self.agents._trust_folder(agent, folder)
        options = ("--", "--permission-mode", "default") if agent == "claude" else ("--model", "gpt-5-codex")
        return new(self.mini, "--agent", agent, "--prompt", prompt, *options, cwd=folder)

    def until(self, terminal: str, what: str, true: Any) -> Any:
        try:
            return until(what, true, 90)
        except AssertionError as late:
            raise AssertionError(f"{late}\n{picture(self.mini, terminal).rstrip()}") from None

    def said(self, terminal: str, words: str) -> str:
        """Wait for the end of a turn with some last words, and return the session."""
        wanted = {"status": "your_turn", "last_words": words}.items()
        self.until(
            terminal, f"it said {words}", lambda: row_of(self.laptop, terminal, without_git=True).items() >= wanted
        )
        return str(row_of(self.laptop, terminal, without_git=True)["session"])

    def take(self, terminal: str, text: str, label: str) -> tuple[dict[str, Any], dict[str, Any]]:
        """Press a button of an item as the page does; returns the item and the reply."""

        def find() -> list[tuple[dict[str, Any], dict[str, Any]]]:
            items = [item for item in self.page.get("/api/inbox") if text in item["command"]]
            pairs = [(item, action) for item in items for action in item["actions"]]
            return [(item, action) for item, action in pairs if label in action["label"] and not action["refused"]]

        item, action = self.until(terminal, f"{text} offers {label}", find)[0]
        return item, self.page.post(f"/api/inbox/{item['id']}", digest=item["digest"], **action["send"])

    def say(self, session: str, text: str) -> dict[str, Any]:
        return dict(self.page.post(f"/api/sessions/{session}/say", text=text))

    def say_by_phone(self, session: str, text: str) -> dict[str, Any]:
        status, sent = self.phone.ask(f"/api/sessions/{session}/say", {"text": text})
        assert status == 200, sent
        return dict(sent)

    def check_sees_picture(self, agent: str, terminal: str, session: str) -> None:
        """The picture of a phone reaches the model, and nobody is asked."""
        data = PICTURE.read_bytes()
        fields = {"name": "my screen.png", "bytes": len(data), "data_b64": b64encode(data).decode()}
        status, stored = self.phone.ask(f"/api/sessions/{session}/files", fields)
        assert status == 200, stored
        path = stored["path"]
        look = f"READ {path}" if agent == "claude" else f"TOOL view_image {json.dumps({'path': path})}"
        self.say_by_phone(session, f"Look.\n{look}\nSAY seen")
        self.said(terminal, "seen")
        assert "image/png" in self.last_request()

    def last_request(self) -> str:
        return next(json.dumps(body) for _, _, body in reversed(self.agents.models.seen) if is_turn(body))


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with open_terminal_network(tmp_path_factory.mktemp("steer")) as network:
        laptop, mini, authority = network.node("laptop"), network.node("mini"), Authority(network.folder)
        authority.issue("127.0.0.1")
        laptop.environ["SSL_CERT_FILE"] = str(authority.file)
        laptop.settings += (
            f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
            f'key = "{authority.key_file}"\n'
        )
        with open_agents(mini) as agents:
            mini.settings = 'runs = "mine"\n[terminals]\nallow = "mine"\n'
            mini.environ |= agents.environ
            mini.environ |= {"OPENAI_BASE_URL": f"http://{agents.models.address}/v1", "OPENAI_API_KEY": "sk-of-mini"}
            laptop.up("--api", "127.0.0.1:0", wait=False)
            mini.up(wait=False)
            for machine in (laptop, mini):
                machine.facts = machine.first_line()
            network.pair(laptop, mini)
            mini.run("config", "add", "sessions.answer_from", "laptop")
            phone = Visitor(ask(laptop, "phone", say=True)["url"], authority).login()
            yield Scene(laptop, mini, agents, new_page(laptop), phone)


@pytest.fixture(autouse=True)
def _remove_terminals(scene: Scene) -> Iterator[None]:
    yield
    for row in ask(scene.mini, "fleet", all=True, without_git=True):
        if row["terminal"]:
            ask(scene.mini, "terminal.kill", terminal=row["terminal"])


def test_three_edits_and_two_test_runs_need_two_answers(scene: Scene) -> None:
    folder = scene.folder()
    (folder / "check.sh").write_text("echo ran >>runs\n")
    steps = [f"WRITE {folder}/part{number}.txt text" for number in range(3)]
    for place in (3, 2):
        steps.insert(place, "DO sh check.sh")
    # This shows that Claude Code also takes a rule of its own, and is no part of the task.
    steps += ["DO sh -c 'touch own'", "DO sh -c 'touch own'", "SAY all done"]
    terminal = scene.start("claude", folder, "\n".join(["Work.", *steps]))
    scene.take(terminal, "part0.txt", "Allow, and accept edits in this session")
    assert scene.take(terminal, "sh check.sh", "Allow always")[1]["line"].startswith('allow command="sh check.sh"')
    scene.until(terminal, "the task is done", lambda: len(list(folder.glob("part*.txt"))) == 3)
    scene.take(terminal, "touch own", "do not ask again for Bash(")
    scene.said(terminal, "all done")
    assert (folder / "runs").read_text() == "ran\n" * 2
    assert "touch own" in (folder / ".claude/settings.local.json").read_text()
    assert not scene.page.get("/api/inbox")


@pytest.mark.skipif(not shutil.which("bwrap"), reason="bubblewrap is not installed")
def test_lasting_answers_hold_and_a_phones_picture_is_seen_in_a_sandbox(scene: Scene) -> None:
    shop = repository(scene.laptop, "lasting")
    (shop / "check.sh").write_text("true\n")
    steps = ["Work.", *["DO sh check.sh"] * 2, *["DO sh -c 'touch own'"] * 2, "SAY all done"]
    terminal = new(scene.laptop, "mini", "--agent", "claude", "--prompt", "\n".join(steps), cwd=shop)
    scene.take(terminal, "sh check.sh", "Allow always")
    scene.take(terminal, "touch own", "do not ask again for Bash(sh -c 'touch own') in this session")
    scene.check_sees_picture("claude", terminal, scene.said(terminal, "all done"))


def test_codex_gives_its_reason_and_takes_its_lasting_choices(scene: Scene, tmp_path: Path) -> None:
    folder, outside = scene.folder(), tmp_path / "outside.txt"
    outside.write_text("one\n")
    steps = ["ESCALATE touch made"] * 2 + [f"EDIT {outside} one => two", f"EDIT {outside} two => three", "SAY over"]
    terminal = scene.start("codex", folder, "\n".join(steps))
    item, _ = scene.take(terminal, "touch made", "do not ask again for commands that start with `touch made`")
    assert item["agent_reason"] == "a step"
    scene.take(terminal, "+two", "do not ask again for these files")
    scene.said(terminal, "over")
    assert outside.read_text() == "three\n"


@pytest.mark.parametrize("agent", BOTH)
def test_a_persons_message_is_typed_and_a_phone_sends_a_picture_but_no_command_except_compact(
    scene: Scene, agent: str
) -> None:
    folder, models = scene.folder(), scene.agents.models
    terminal = scene.start(agent, folder, "Begin.\nSAY ready")
    session = scene.said(terminal, "ready")
    lines = [f"line {number} of the list, with gr\u00fcn and a @word" for number in range(70)]
    long = "\n".join([*lines, "", "SAY read it"])
    sent = scene.say(session, long)
    assert (sent["state"], sent["typed"], sent["reason"]) == ("delivered", True, None), picture(scene.mini, terminal)
    scene.said(terminal, "read it")
    assert json.dumps(long)[1:-1] in scene.last_request()
    assert "(hivemesh say)" not in scene.last_request()
    scene.check_sees_picture(agent, terminal, session)

    for text in ("!touch ran\nSAY quoted", "/clear\nSAY not cleared"):
        assert scene.phone.ask(f"/api/sessions/{session}/say", {"text": text})[1]["error"]["reason"] == "command"
    assert not (folder / "ran").exists()
    assert "goes as text and is not run: scripts" in scene.laptop.run("say", terminal, "/compact\nSAY a script").out
    scene.said(terminal, "a script")

    tmux(scene.mini, "send-keys", "-t", f"={terminal}:", "-l", "my draft")
    scene.until(terminal, "the draft is there", lambda: "my draft" in picture(scene.mini, terminal))
    sent = scene.say_by_phone(session, "/compact")
    assert (sent["state"], sent["reason"]) == ("dropped", "its terminal has an unsent draft")
    assert not scene.say(session, "Go on.\nSAY past the draft")["typed"]
    scene.said(terminal, "past the draft")
    assert ("my draft" in picture(scene.mini, terminal), models.heard("my draft")) == (True, False)
    tmux(scene.mini, "send-keys", "-t", f"={terminal}:", "C-u")

    scene.say(session, "/nosuch")
    sent = scene.say_by_phone(session, "/compact")
    assert (sent["state"], sent["typed"]) == ("delivered", True), sent["reason"]
    scene.until(terminal, "it is compacted", lambda: "ompacted" in picture(scene.mini, terminal))


def test_messages_wait_out_a_dialog_and_no_count_holds_them_back(scene: Scene) -> None:
    folder = scene.folder()
    terminal = scene.start("claude", folder, "Begin.\nDO sh -c 'touch asked'\nSAY ready")
    [item] = scene.until(terminal, "it asks", lambda: scene.page.get("/api/inbox"))
    scene.until(terminal, "it is listed", lambda: row_of(scene.laptop, terminal).get("status") == "needs_you")
    states = [scene.say(item["session"], f"1\nSAY turn {number}")["state"] for number in range(10)]
    assert states == ["queued"] * 10
    scene.take(terminal, "touch asked", "Deny")
    scene.said(terminal, "turn 9")
    assert all(f"SAY turn {number}" in scene.last_request() for number in range(10))
    assert ((folder / "asked").exists(), "(hivemesh say)" in scene.last_request()) == (False, False)
