"""``fleet``, ``session show`` and ``wait`` on two real nodes, for a person and from an agent's shell."""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import trio

from mesh.base.db import Database
from mesh.replica import store
from node.base.home.paths import find_home
from node.hooks.command import hooks_config
from tests.fakes.agents import needs, open_agents
from tests.fakes.screens import Terminal
from tests.features.sessions.test_fleet import (
    CANARY,
    HOUR_MS,
    Agent,
    World,
    now_ms,
    start_world,
    statuses,
    write_session,
)
from tests.process.nodes import ROOT, Node, open_network, repository, until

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


def test_after_a_weekend_the_table_goes_back_to_friday(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        listen = laptop.ask("status")["listen"][0]
        for node in (laptop, mini):
            node.end()
            with closing(Database(node.home / "mesh.db", store.SCHEMA)) as database:
                trio.run(
                    database.write,
                    lambda connection: store.put_fact(connection, "last look", (now_ms() - 65 * HOUR_MS).to_bytes(8)),
                )
        for name, hours in (("saturday", 50), ("thursday", 100)):
            write_session(mini, name, mini.user / "shop", f"{name} work", hours * HOUR_MS)
        laptop.up(listen=listen)
        mini.up()
        until("the weekend", lambda: statuses(laptop, table=True) == {"saturday": "ended"})
        assert laptop.ask("fleet", "--all") == []
        assert "1 session ended over an hour ago" in on_terminal(laptop, "fleet")
        until("mini knows of the look", lambda: not statuses(mini, table=True))
        assert "finished saturday work" in on_terminal(laptop, "fleet", "--all"), "the look hides nothing from the hint"
        assert "please, saturday work" in laptop.run("session", "show", "sat").out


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


@needs("claude", "codex", "tmux")
def test_a_real_agent_keeps_its_project_wherever_it_goes(tmp_path: Path) -> None:
    agent = "codex"
    with open_network(tmp_path) as network, open_agents(laptop := network.node("laptop")) as agents:
        shop, vault = repository(laptop), repository(laptop, "vault")
        write_session(laptop, "of-shop", shop, "the tax")
        write_session(laptop, "of-vault", vault, CANARY)
        show = f"PYTHONPATH={ROOT} {shlex.join(laptop.words())} session show"
        (shop / "read.sh").write_text(f"cd ../vault; for one in shop vault; do {show} of-$one; done >../said 2>&1")
        laptop.up()
        agents.install_hooks(agent, hooks_config(find_home(str(laptop.home), {}), agent))
        # The terminal in the other project starts the server that runs the commands of both.
        other = agents.terminal(agent, vault)
        other.prompt("SAY idle")
        other.wait_said("idle")
        until("the other session is idle", lambda: "your_turn" in statuses(laptop, project="vault").values())
        terminal = agents.terminal(agent, shop)
        terminal.prompt("ESCALATE sh read.sh", "SAY read")
        until("it asks", lambda: "needs_you" in statuses(laptop, project="shop").values())
        terminal.answer()
        terminal.wait_said("read")
        said = (laptop.user / "said").read_text()
        assert ("please, the tax" in said, "only its own project" in said, CANARY in said) == (True, True, False), said
        (session,) = (name for name in statuses(laptop, project="shop") if name != "of-shop")
        laptop.run("say", session, "SAY once more")
        assert laptop.ask("wait", session)["last_words"] == "once more"
