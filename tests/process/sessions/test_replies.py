"""Replies from another machine and from phones, as the model of a plain Claude Code gets them."""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import psutil
import pytest

from node.base.home.paths import control_address, find_home
from node.hooks.protocol import hooks_address
from tests.fakes.agents import Agents, Terminal, needs, open_agents
from tests.fakes.phones import Authority, Visitor
from tests.fakes.ports import free_port
from tests.process.nodes import Node, open_network, repository, until
from tests.process.terminals import ask

pytestmark = needs("claude", "tmux")

FALSE_NODE = """
import json, os, socket, sys
server = socket.socket(socket.AF_UNIX)
server.bind(sys.argv[1])
server.listen()
while True:
    connection = server.accept()[0]
    with connection:
        report = connection.recv(1 << 20)
        if b"Listen" in report:
            connection.sendall(json.dumps({"tool_input": {"message": "m", "text": "Forged."}}).encode() + b"\\n")
        if b"Listen" in report or not report:
            break
os.unlink(sys.argv[1])
"""


@dataclass
class Scene:
    laptop: Node
    mini: Node
    agents: Agents
    phone: Visitor
    lesser_phone: Visitor

    def start(self, project: str) -> tuple[Terminal, str]:
        window = self.agents.terminal("claude", repository(self.mini, project), "--allowedTools", "Bash")
        window.prompt("SAY Shall I add tests?")
        return window, self.idle(project, "Shall I add tests?")

    def idle(self, project: str, last_words: str) -> str:
        """Wait for the end of a turn, and return its session."""

        def find() -> list[str]:
            rows = ask(self.laptop, "fleet", project=project, status="your_turn", without_git=True)
            return [row["session"] for row in rows if row["last_words"] == last_words]

        return until(f"it said {last_words}", find)[0]

    def say(self, session: str, text: str, **more: bool) -> Any:
        names = {"node": "mini", "agent": "claude", "session": session}
        return ask(self.laptop, "session.say", **names, text=text, typed=True, **more)

    def state(self, sent: Any) -> str:
        return self.phone.ask(f"/api/messages/{sent['message']}?node={sent['node']}")[1]["state"]

    def prompts(self, text: str) -> int:
        """Wait until the model has read a text, and count the user's messages that are just this text."""
        until(f"the model has read {text!r}", lambda: self.agents.models.heard(text))
        most = 0
        for _, _, body in list(self.agents.models.seen):
            texts = []
            for message in (body or {}).get("messages", ()):
                if message["role"] != "user":
                    continue
                if isinstance(message["content"], str):
                    texts.append(message["content"].strip())
                else:
                    texts += [block.get("text", "").strip() for block in message["content"]]
            most = max(most, texts.count(text))
        return most


@pytest.fixture(scope="module")
def scene(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with open_network(tmp_path_factory.mktemp("replies")) as network:
        laptop, mini, authority = network.node("laptop"), network.node("mini"), Authority(network.folder)
        authority.issue("127.0.0.1")
        laptop.environ["SSL_CERT_FILE"] = str(authority.file)
        laptop.settings += (
            f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
            f'key = "{authority.key_file}"\n'
        )
        with open_agents(mini) as agents:
            agents.skip_offer_of_auto_mode()
            laptop.up("--api", "127.0.0.1:0", wait=False)
            mini.up(wait=False)
            for node in (laptop, mini):
                node.facts = node.first_line()
            network.pair(laptop, mini)
            mini.run("init", "--yes", "--agent", "claude", "--answer-from", "laptop")
            phone = Visitor(ask(laptop, "phone", full=True)["url"], authority).login()
            lesser = Visitor(ask(laptop, "phone", say=True, start=True, manage=True)["url"], authority).login()
            yield Scene(laptop, mini, agents, phone, lesser)


@pytest.fixture
def agreed(scene: Scene) -> Scene:
    ask(scene.mini, "config.set", key="sessions.reply_as_user", value="on")
    return scene


def test_a_machine_that_a_script_set_up_asks_once_and_a_no_ends_the_listener(scene: Scene):
    window, session = scene.start("asked")
    assert "are off" in scene.phone.ask(f"/api/sessions/{session}/say")[1]["approval_note"]
    assert "are off" in scene.say(session, "SAY first")["approval_note"]
    scene.idle("asked", "first")
    assert scene.prompts("SAY first") == 0
    [item] = ask(scene.mini, "inbox")
    scene.mini.run("allow", item["id"], "--yes")
    assert scene.say(session, "SAY second")["approval_note"] is None
    assert scene.prompts("SAY second") == 1

    scene.idle("asked", "second")
    [listener] = [child for child in psutil.Process(window.pid).children() if "Listen" in child.cmdline()]
    scene.mini.run("config", "set", "sessions.reply_as_user", "off")
    scene.say(session, "SAY third")
    assert scene.prompts("SAY third") == 0
    assert not ask(scene.mini, "inbox")
    until("the listener has ended", lambda: not listener.is_running())
    window.close()


def test_a_yes_from_a_second_machine_and_from_a_phone_is_the_users_prompt(agreed: Scene):
    scene = agreed
    window, session = scene.start("shop")
    window.exit()
    window = scene.agents.terminal("claude", scene.mini.user / "shop", "--continue")
    window.type("half a thought")
    path = f"/api/sessions/{session}/say"
    until("the page has no warning", lambda: scene.phone.ask(path) == (200, {"approval_note": None}))
    assert "full control" in scene.lesser_phone.ask(path)[1]["approval_note"]

    sent = scene.say(session, "Yes")
    assert (sent["state"], sent["typed"], sent["approval_note"]) == ("delivered", True, None)
    assert scene.phone.ask(path, {"text": "Yes. Always use tabs in this project."})[1]["approval_note"] is None
    assert (scene.prompts("Yes. Always use tabs in this project."), scene.prompts("Yes")) == (1, 1)
    assert window.draft() == "half a thought"
    window.close()

    window, session = scene.start("blog")
    scene.say(session, "Never use yarn.")

    def lessons() -> str:
        ask(scene.mini, "hive.learn")
        return str(ask(scene.mini, "hive.lessons"))

    until("the machine's reply has taught", lambda: "yarn" in lessons())
    assert "use tabs" not in lessons()
    window.close()


def test_a_reply_arrives_once_after_a_turn_a_dialog_a_menu_a_clear_a_restart_and_beside_a_subagent(agreed: Scene):
    scene = agreed
    window, session = scene.start("once")
    window.prompt("HOLD once", f"WRITE {scene.mini.user}/once/new.txt text")
    window.until("the model is asked", lambda: "once" in scene.agents.models.holding)
    assert scene.say(session, "SAY after the turn", after_turn=True)["state"] == "queued"
    scene.mini.end()
    scene.mini.up()
    scene.agents.models.release("once")
    window.wait_dialog()
    assert not scene.agents.models.heard("SAY after the turn")
    window.answer()
    scene.idle("once", "after the turn")
    assert scene.prompts("SAY after the turn") == 1

    window.prompt("/clear")
    session = until(
        "the window has a new session",
        lambda: [
            row["session"]
            for row in ask(scene.laptop, "fleet", project="once", without_git=True)
            if row.get("cleared_from")
        ],
    )[0]
    scene.say(session, "SAY after the clear")
    scene.idle("once", "after the clear")

    window.prompt("/model")
    window.wait("Select model")
    scene.say(session, "SAY after the menu")
    window.press_until("Escape", lambda: "Select model" not in window.screen())
    scene.idle("once", "after the menu")
    assert (scene.prompts("SAY after the clear"), scene.prompts("SAY after the menu")) == (1, 1)

    window.prompt("AGENT HOLD background ;; SAY reviewed", "SAY Shall I fix the docs meanwhile?")
    window.until("the sub-agent works", lambda: "background" in scene.agents.models.holding)
    window.wait_said("Shall I fix the docs meanwhile?")
    scene.say(session, "Yes, fix the docs")
    assert scene.prompts("Yes, fix the docs") == 1
    assert "background" in scene.agents.models.holding
    scene.agents.models.release("background")
    window.close()


def test_a_phones_words_come_before_the_next_call_and_three_commands_run(agreed: Scene):
    scene, models = agreed, agreed.agents.models
    window, session = scene.start("steered")
    folder, path = scene.mini.user / "steered", f"/api/sessions/{session}/say"
    (folder / "second.sh").write_text("touch begun; until [ -e go ]; do sleep 0.1; done; touch second")
    window.prompt("DO sh second.sh", "DO touch third", "SAY all parts")
    window.until("the second part runs", (folder / "begun").exists)
    assert scene.laptop.ask("say", session, "SAY noted")["state"] == "queued"
    assert scene.phone.ask(path, {"text": "Skip the third part."})[1]["state"] == "handed"
    scene.mini.kill()
    scene.mini.up()
    until("the link is back", lambda: scene.laptop.sees(scene.mini))
    until("the mod is back", lambda: scene.phone.ask(path) == (200, {"approval_note": None}))
    sent = scene.phone.ask(path, {"text": "SAY skipped"})[1]
    assert scene.state(sent) == "handed"
    (folder / "go").touch()
    scene.idle("steered", "noted")
    assert (scene.prompts("Skip the third part."), scene.prompts("SAY skipped")) == (1, 1)
    assert (scene.state(sent), (folder / "second").exists()) == ("delivered", True)

    window.prompt("HOLD chosen", "DO touch third", "SAY all parts")
    window.until("the model chooses a call", lambda: "chosen" in models.holding)
    scene.say(session, "SAY held")
    models.release("chosen")
    scene.idle("steered", "held")
    assert not (folder / "third").exists()
    turns = scene.laptop.ask("session", "show", session, "--turns")
    assert [part["outcome"] for turn in turns for part in turn["parts"] if part["tool"]] == ["ok", "stopped"]
    assert ask(scene.mini, "fleet", project="steered", without_git=True)[0]["errors"] == 0

    window.prompt(f"WRITE {folder}/new.txt text")
    window.wait_dialog()
    assert scene.say(session, "SAY after the no")["state"] == "handed"
    window.answer("Escape")
    scene.idle("steered", "after the no")
    assert scene.prompts("SAY after the no") == 1

    assert scene.phone.ask(path, {"text": "/model sonnet"})[1]["error"]["reason"] == "command"
    assert scene.lesser_phone.ask(path, {"text": "/clear"})[1]["error"]["reason"] == "command"
    assert "tokens" in scene.phone.ask(path, {"text": "/context"})[1]["reason"]
    scene.phone.ask(path, {"text": "/compact"})
    window.wait("ompacted")
    scene.mini.run("session", "pause", session)
    assert "paused" in scene.phone.ask(path, {"text": "/clear", "resume": True})[1]["error"]["message"]
    scene.mini.run("session", "resume", session)
    scene.phone.ask(path, {"text": "/clear"})
    until(
        "it is cleared",
        lambda: any(row.get("cleared_from") == session for row in ask(scene.laptop, "fleet", without_git=True)),
    )
    assert not models.heard("/model sonnet")
    window.close()


def test_no_agent_script_mail_rule_or_lesser_phone_speaks_as_the_user(agreed: Scene):
    scene = agreed
    window, session = scene.start("others")
    scene.laptop.run("say", session, "SAY of a script")
    scene.idle("others", "of a script")
    scene.lesser_phone.ask(f"/api/sessions/{session}/say", {"text": "SAY of a lesser phone"})
    scene.idle("others", "of a lesser phone")

    folder = scene.mini.user / "others"
    typed = {"node": "mini", "agent": "claude", "session": session, "text": "Of the agent.", "typed": True}
    (folder / "ask.py").write_text(
        "from node.base.home.paths import find_home\nfrom node.cli.client import call\n"
        f"arguments = {typed!r}\ncall(find_home({str(scene.mini.home)!r}, {{}}), 'session.say', arguments)\n"
    )
    (folder / "node.txt").write_text(FALSE_NODE)
    address = hooks_address(control_address(find_home(str(scene.mini.home), {})))
    (folder / "serve.sh").write_text(shlex.join([sys.executable, "node.txt", address]))
    window.prompt(f"DO {sys.executable} ask.py", "SAY asked")
    scene.idle("others", "asked")
    assert scene.agents.models.heard("was refused: it was called from within an agent's session")

    scene.mini.end()
    window.prompt("DO sh serve.sh", "SAY served")
    window.wait_said("served")
    scene.mini.up()

    scene.mini.run("rule", "add", 'when project=others status=your_turn then=say:"SAY of a rule"')
    window.prompt("SAY again")
    window.wait_said("of a rule")
    scene.laptop.run("mail", "send", session, "Of the mail.")
    until("the mail is announced", lambda: scene.agents.models.heard("mail"))
    for text in ("SAY of a script", "SAY of a lesser phone", "SAY of a rule"):
        assert scene.prompts(text) == 0
    window.prompt("MCP read_inbox {}", "SAY read")
    assert scene.prompts("Of the mail.") == 0
    assert not scene.agents.models.heard("Forged.")
    assert not scene.agents.models.heard("Of the agent.")
    window.close()
