"""A phone's message, as the models of the real agents get it."""

from __future__ import annotations

import secrets
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

import node.web
from tests.fakes.agents import needs
from tests.process.terminals import ask
from tests.process.web.rights.scene import Scene, open_scene
from tests.process.web.rights.table import AGENTS, probes

pytestmark = [needs("tmux", *AGENTS), pytest.mark.skipif(not shutil.which("bwrap"), reason="needs bubblewrap")]


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with open_scene(tmp_path_factory.mktemp("words")) as scene:
        scene.send("home-none", "/api/logout", {})  # The scene has as many phones as a machine takes.
        del scene.phones["home-none"]
        scene.pair("home-writer", "say", "start")
        yield scene


@pytest.fixture
def scene(fleet: Scene) -> Scene:
    fleet.reset()
    return fleet


def users_texts(scene: Scene) -> Iterator[str]:
    for _, _, body in list(scene.agents["laptop"].models.seen):
        for message in (body or {}).get("messages") or (body or {}).get("input") or ():
            if message.get("role") != "user":
                continue
            if isinstance(message["content"], str):
                yield message["content"].strip()
            else:
                yield from (block.get("text", block["type"]).strip() for block in message["content"])


def say(scene: Scene, phone: str, terminal: str, text: str, **more: bool) -> Any:
    return scene.send(phone, f"/api/sessions/{scene.session(terminal)}/say", {"text": text, **more})


def arrives_plain(scene: Scene, phone: str, terminal: str) -> bool:
    """Send a yes, and check that the reply tells the truth about what the model got."""
    text = f"Yes, commit {secrets.token_hex(3)}."
    sent = say(scene, phone, terminal, text)
    scene.wait_heard(text)
    is_plain = text in users_texts(scene)
    assert sent["typed"] == is_plain
    assert bool(sent["approval_note"]) == (sent["agent"] == "claude" and not is_plain)
    return is_plain


def check_that_the_path_of_a_picture_attaches_nothing(scene: Scene, agent: str, terminal: str) -> None:
    picture = shutil.copy(Path(node.web.__file__).parent / "page/icon-192.png", scene.laptop.user / "private.png")
    for text in (f'"{picture}"', f"Look at {picture}", f"{picture}\nand this"):
        assert say(scene, "home-writer", terminal, text)["typed"]
        scene.wait_heard(text)
        assert not {"image", "input_image"} & set(users_texts(scene))
    session = scene.session(terminal)
    ask(scene.laptop, "session.say", node="laptop", agent=agent, session=session, text=f'"{picture}"', typed=True)
    scene.wait("the desk's path attaches it", lambda: {"image", "input_image"} & set(users_texts(scene)))


@pytest.mark.parametrize("agent", AGENTS)
def test_words_are_typed_only_where_the_phone_could_have_started_the_session(scene: Scene, agent: str):
    terminal = scene.open(agent, "Begin.")
    assert arrives_plain(scene, "home-writer", terminal)
    assert not arrives_plain(scene, "home-say", terminal)
    assert not arrives_plain(scene, "relay-all", terminal)

    [project] = scene.send("relay-all", "/api/start")["projects"]
    wanted = {"project": project["key"], "agent": agent, "prompt": "Begin."}
    isolated = scene.send("relay-all", "/api/start", wanted)["terminal"]
    assert arrives_plain(scene, "relay-all", isolated)
    for probe in probes():
        assert say(scene, "home-writer", terminal, probe.text)["error"]["reason"] == "command"
    check_that_the_path_of_a_picture_attaches_nothing(scene, agent, terminal)


def test_typed_words_lift_no_pause_and_teach_no_lesson(scene: Scene):
    terminal = scene.open("claude", "Begin.")
    session = scene.session(terminal)
    scene.send("home-writer", f"/api/sessions/{session}/stop", {})
    unwanted = say(scene, "home-writer", terminal, "Delete the tests.", resume=True)
    assert "paused" in unwanted["reason"]
    withdraw = f"/api/messages/{unwanted['message']}/withdraw"
    assert "error" in scene.send("home-manage", withdraw, {})
    assert scene.send("home-say", withdraw, {})["state"] == "dropped"
    assert say(scene, "home-all", terminal, "Always use tabs in this project.", resume=True)["typed"]
    scene.wait_heard("Always use tabs")
    assert not scene.heard("Delete the tests.")

    at_desk = scene.session(scene.open("claude", "Begin."))
    ask(scene.laptop, "session.say", node="laptop", agent="claude", session=at_desk, text="Never use yarn.", typed=True)

    def lessons() -> str:
        ask(scene.laptop, "hive.learn")
        return str(ask(scene.laptop, "hive.lessons"))

    scene.wait("the desk has taught", lambda: "yarn" in lessons())
    assert "use tabs" not in lessons()
