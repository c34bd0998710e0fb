"""``fleet``, ``session show`` and ``wait`` on two real nodes, for a person and from an agent's shell."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator

import pytest

from tests.features.sessions.test_fleet import CANARY, Agent, World, now_ms, start_world, statuses
from tests.process.nodes import Node, open_network, repository, until
from tests.support.fakes.screens import Terminal

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="agents are recognised by /proc")


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("view")) as network:
        yield start_world(network)


def on_terminal(node: Node, *words: str, **environ: str) -> str:
    with Terminal(node.words(*words), node.environ | {"NO_COLOR": "1"} | environ, columns=80) as terminal:
        assert terminal.end() == 0, terminal.text
        return terminal.text


def test_the_table_shows_what_ended_since_a_person_last_looked_on_any_machine(world: World) -> None:
    laptop, mini = world.laptop, world.mini
    assert {row["status"] for row in laptop.ask("fleet")} == {"your_turn"}
    piped = laptop.run("fleet")
    assert "2 sessions ended over an hour ago" in piped.err
    assert "night work" not in piped.out
    on_terminal(laptop, "fleet", CLAUDECODE="1")
    on_terminal(laptop, "fleet", "--project", "vault")
    table = on_terminal(laptop, "fleet")
    assert "2 sessions ended" in table, "JSON, a pipe, an agent and a filtered table are no looks"
    table = on_terminal(laptop, "fleet", "--all")
    assert table.index("the tax") < table.index("about night work") < table.index("finished night work")
    assert " 4h " in table or " 5h " in table
    until("mini knows of the look", lambda: "yesterday" not in statuses(mini, table=True))
    assert "night" in statuses(mini, table=True)


def test_prompts_of_other_projects_are_not_shown_to_an_agent(world: World) -> None:
    laptop, agent = world.laptop, world.agents["shop-laptop"]
    for name in ("vault-laptop", "vault-mini"):
        world.agents[name].hook(
            "PermissionRequest", background=True, tool_name="Bash", tool_input={"command": f"make {CANARY}"}
        )
    items = until(
        "both prompts",
        lambda: (found := [item for item in laptop.ask("inbox") if CANARY in item["command"]])[1:] and found,
    )
    for words in ("inbox", *(f"inbox show {item['id']}" for item in items), "self events", "fleet", "wait vault-mini"):
        code, said = agent.run(f"--json {words}", "cd ../vault &&")
        assert (code in (0, 5), CANARY in said) == (True, False), words
    assert "hivemesh" in on_terminal(laptop, "fleet", "--search", "vault-laptop").partition(f"make {CANARY}")[2]
    for item in items:
        laptop.ask("deny", item["id"])


def test_wait_after_say_returns_only_when_the_turn_for_the_message_is_over(world: World) -> None:
    laptop, mini = world.laptop, world.mini
    agent = Agent(mini, "spoken-to", repository(mini, "talk"), "nothing")
    agent.hook("Stop", last_assistant_message="the old answer")
    mini.ask("config", "add", "sessions.answer_from", "laptop")
    until("it is idle", lambda: statuses(laptop).get(agent.name) == "your_turn")
    laptop.ask("say", agent.name, "count the files")
    waiting = laptop.begin("--json", "wait", agent.name)
    assert waiting.stderr is not None
    assert b"not taken up your message" in waiting.stderr.readline()
    assert "count the files" in agent.hook("Idle")
    laptop.run("wait", agent.name, "--timeout", "2s", code=124)
    agent.hook("UserPromptSubmit", prompt="count the files")
    agent.hook("Stop", last_assistant_message="seven")
    assert json.loads(laptop.finish(waiting).out)["last_words"] == "seven"


def test_wait_outlasts_restarts_of_both_nodes_and_reports_a_death(world: World) -> None:
    laptop, mini, agent = world.laptop, world.mini, world.agents["vault-mini"]
    agent.transcript.at_ms = now_ms()
    agent.transcript.prompt("once more")
    agent.transcript.write(mini.user / ".claude")
    agent.report("busy")
    until("it works", lambda: statuses(laptop)["vault-mini"] == "working")
    listen = laptop.ask("status")["listen"][0]
    mini.kill()
    until("mini is away", lambda: laptop.peer(mini)["state"] == "stale")
    assert "mini is away" in laptop.run("session", "show", "vault-mini").err
    assert laptop.fault("session", "show", "vault-mini", "--turns", code=4)
    waiting = laptop.begin("wait", "vault-mini")
    assert waiting.stderr is not None
    assert waiting.stderr.readline() == b"mini is away; still waiting\n"
    laptop.end()
    laptop.up(listen=listen)
    mini.up()
    until("linked", lambda: laptop.sees(mini) and statuses(mini).get("vault-mini") == "working")
    assert waiting.poll() is None
    agent.process.kill()
    agent.process.wait()
    ran = laptop.finish(waiting, code=1)
    assert (ran.out, "died" in ran.err) == ("ended\n", True)


def test_an_accepted_message_outlasts_a_killed_node_and_comes_once(world: World) -> None:
    laptop = world.laptop
    agent = Agent(laptop, "survivor", repository(laptop, "survivor"), "nothing")
    agent.report("busy")
    agent.hook("UserPromptSubmit", prompt="work")
    until("it works", lambda: statuses(laptop).get(agent.name) == "working")
    assert laptop.ask("say", agent.name, "count the files")["state"] == "queued"
    laptop.kill()
    laptop.up()
    until("it is listed again", lambda: statuses(laptop).get(agent.name) == "working")
    assert "count the files" in agent.hook("Stop")
    assert "count the files" not in agent.hook("Stop")
