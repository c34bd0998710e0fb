"""``fleet``, ``session show`` and ``wait`` on two real nodes, for a person and from an agent's shell."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import trio

from mesh.base.db import Database
from mesh.replica import store
from node.cli.client import call
from node.home.paths import find_home
from node.hooks.command import hook_argv, hooks_config
from tests.fakes.agents import needs, open_agents
from tests.fakes.screens import Screen, Terminal
from tests.fakes.transcripts import Claude, process_note, stamp, start_of
from tests.process.nodes import ROOT, Node, git, open_network, repository, until
from tests.released.installation import V0_1_0, Installation

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="agents are recognised by /proc")

CANARY = "zebrafinch"
TOKEN = "ghp_" + "a1B2c3D4e5F6" * 3
HOUR_MS = 3_600_000


def now_ms() -> int:
    return int(time.time() * 1000)


def write_session(node: Node, name: str, folder: Path, words: str, ago_ms: int = 60_000) -> Claude:
    made = Claude(name, cwd=str(folder))
    made.at_ms = now_ms() - ago_ms
    made.title(f"about {words}")
    made.prompt(f"please, {words}")
    made.result(made.call("Edit", {"file_path": f"{name}.py", "old_string": "rate = 7", "new_string": "rate = 19"}), "only-pulled")
    made.result(made.call("Bash", {"command": f"login {TOKEN}"}), f"hello {TOKEN}")
    made.reply(f"finished {words}")
    made.ended()
    made.write(node.user / ".claude")
    return made


class Agent:
    """A shell that stands for Claude Code: it has a transcript and a status file, and runs commands."""

    def __init__(self, node: Node, name: str, folder: Path, words: str) -> None:
        self.node, self.name = node, name
        self.transcript = write_session(node, name, folder, words)
        program, pipe = folder / ".git" / "claude", subprocess.PIPE
        program.symlink_to("/bin/sh")
        self.process = subprocess.Popen(["sh"], executable=program, cwd=folder, env=node.environ, stdin=pipe, stdout=pipe)
        node.network.begun.append(self.process)
        self.report("idle")

    def report(self, status: str, **more: Any) -> None:
        pid = self.process.pid
        path = self.node.user / ".claude" / "sessions" / f"{pid}.json"
        path.parent.mkdir(exist_ok=True)
        note = process_note(pid, self.name, start_of(pid), status=status, statusUpdatedAt=now_ms(), cwd=self.transcript.cwd, **more)
        path.with_suffix(".new").write_text(json.dumps(note))
        path.with_suffix(".new").replace(path)

    def hook(self, event: str, *, background: bool = False, **fields: object) -> str:
        given = json.dumps({"session_id": self.name, "cwd": self.transcript.cwd, "hook_event_name": event, **fields})
        hook = shlex.join(hook_argv(find_home(str(self.node.home), {}), "claude", event))
        return self.shell(f"printf %s {shlex.quote(given)} | CLAUDE_CODE_ENTRYPOINT=cli {hook} " + (">/dev/null &" if background else "2>&1"))[1]

    def shell(self, line: str) -> tuple[int, str]:
        assert self.process.stdin is not None
        assert self.process.stdout is not None
        self.process.stdin.write(f"{line}\nprintf '\\nEXIT %s\\n' $?\n".encode())
        self.process.stdin.flush()
        said = ""
        while not (read := self.process.stdout.readline().decode()).startswith("EXIT "):
            assert read, said
            said += read
        return int(read.split()[1]), said

    def run(self, words: str, before: str = "") -> tuple[int, str]:
        return self.shell(f"({before} {shlex.join(self.node.words())} {words}) </dev/null 2>&1")


@dataclass
class World:
    """Each machine has a running session in the project shop, and one in vault, whose texts hold the canary."""

    laptop: Node
    mini: Node
    agents: dict[str, Agent]


def statuses(node: Node, **args: object) -> dict[str, str]:
    rows: Any = call(find_home(str(node.home), {}), "fleet", args)
    return {row["session"]: row["status"] for row in rows}


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("view")) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        agents = [
            Agent(node, f"{project}-{node.name}", repository(node, project), words)
            for node in (laptop, mini)
            for project, words in (("shop", "the tax"), ("vault", CANARY))
        ]
        for name, hours in (("night", 5), ("yesterday", 20)):
            write_session(mini, name, mini.user / "shop", f"{name} work", hours * HOUR_MS)
        write_session(laptop, "vault-old", laptop.user / "vault", CANARY, 1000 * HOUR_MS)
        for node in (laptop, mini):
            node.up("--runs", "mine", wait=False)
        for node in (laptop, mini):
            node.first_line()
        network.pair(laptop, mini)
        until("all sessions", lambda: [*statuses(laptop, all=True).values()] == ["your_turn"] * 4 + ["ended"] * 2)
        yield World(laptop, mini, {agent.name: agent for agent in agents})


def on_terminal(node: Node, *words: str, **environ: str) -> str:
    with Terminal(node.words(*words), node.environ | {"NO_COLOR": "1"} | environ, columns=80) as terminal:
        assert terminal.end() == 0, terminal.text
        return terminal.text


@pytest.mark.soak
def test_the_table_shows_what_ended_since_a_person_last_looked_on_any_machine(world: World) -> None:
    laptop, mini = world.laptop, world.mini
    assert {row["status"] for row in laptop.ask("fleet")} == {"your_turn"}
    assert "yesterday work" in laptop.run("fleet").out
    on_terminal(laptop, "fleet", CLAUDECODE="1")
    on_terminal(laptop, "fleet", "--project", "vault")
    table = on_terminal(laptop, "fleet")
    assert "yesterday work" in table, "JSON, a pipe, an agent and a filtered table are no looks"
    assert table.index("the tax") < table.index("about night work") < table.index("finished night work")
    assert " 4h " in table or " 5h " in table
    until("mini knows of the look", lambda: "yesterday" not in statuses(mini, table=True))
    assert "night" in statuses(mini, table=True)


def test_terminals_a13_turns_are_pulled_from_the_other_machine_without_secrets(world: World) -> None:
    turns = world.laptop.ask("session", "show", "shop-m", "--turns")
    assert turns == world.mini.ask("session", "show", "shop-m", "--turns")
    assert [(turn["turn"], turn["role"], turn["state"]) for turn in turns] == [(1, "user", "done"), (2, "assistant", "done")]
    edit, bash = (part for part in turns[1]["parts"] if part["kind"] == "call")
    assert (edit["tool"], edit["ok"], edit["result"]) == ("Edit", True, "only-pulled")
    assert edit["diff"].endswith("-rate = 7\n+rate = 19")
    assert bash["input"]["command"].startswith("login ")
    assert TOKEN not in json.dumps(turns)
    assert "please, the tax" in world.laptop.run("session", "show", "shop-m").out
    assert b"only-pulled" not in world.laptop.bytes_at_rest()
    assert "shop-laptop, shop-mini" in world.laptop.fault("session", "show", "shop", code=2)["message"]


def test_next_24_an_agent_reads_only_its_own_project(world: World) -> None:
    laptop, agent = world.laptop, world.agents["shop-laptop"]
    task = laptop.lines("run", "mini", "--", "sh", "-c", f"echo {CANARY} | tee b.txt", cwd=laptop.user / "vault")[-1]["task"]
    elsewhere = f"cd ../vault && HIVEMESH_TASK={task} CODEX_THREAD_ID=vault-laptop"
    sessions = [f"session show vault-{name}" for name in ("laptop", "mini", "old", "laptop --turns", "mini --turns")]
    for words in (*sessions, *(f"{verb} {task}" for verb in ("task", "logs", "diff", "wait"))):
        code, said = agent.run(f"--json {words}", elsewhere)
        assert (code, json.loads(said)["error"]["reason"]) == (125 if words.startswith("wait") else 5, "agent_caller"), words
        assert CANARY not in said
    for words in ("tasks --all", "events", "wait vault-mini", "fleet --all"):
        code, said = agent.run(f"--json {words}", elsewhere)
        assert (code, CANARY in said) == (0, False), words
    rows = {row["session"]: row for row in json.loads(said)}
    assert [rows["vault-mini"][key] for key in ("name", "project", "status", "cwd")] == ["mini", "vault", "your_turn", None]
    assert rows["shop-mini"]["title"] == "about the tax"
    assert json.loads(agent.run(f"--json fleet --search {CANARY}")[1]) == []
    assert len(statuses(laptop, search=CANARY)) == 2
    assert "please, the tax" in agent.run("session show shop-mini --turns", elsewhere)[1]


@pytest.mark.soak
def test_next_24_an_agent_gains_nothing_by_renaming_its_project(world: World) -> None:
    laptop, agent = world.laptop, world.agents["shop-laptop"]
    git(laptop, laptop.user / "shop", "config", "hivemesh.project", "vault")
    until("renamed", lambda: "shop-laptop" in statuses(laptop, project="vault"))
    assert agent.run("session show vault-mini")[0] == 5
    git(laptop, laptop.user / "shop", "config", "--unset", "hivemesh.project")
    until("renamed back", lambda: "shop-laptop" in statuses(laptop, project="shop"))


def test_agents_e20_watch_and_wait_follow_a_session_of_another_machine(world: World) -> None:
    laptop, agent = world.laptop, world.agents["shop-mini"]
    only = ("--watch", "--search", "shop-mini")
    lines = laptop.begin("fleet", *only, "--format", "{project}: {status}")
    assert lines.stdout is not None
    assert lines.stdout.readline() == b"shop: your_turn\n"
    with Screen(laptop.words("fleet", *only), laptop.environ) as screen:
        assert [row["status"] for row in screen.until("fleet")["fleet"]] == ["your_turn"]
    agent.report("busy")
    assert lines.stdout.readline() == b"shop: working\n"
    waiting = laptop.begin("wait", "shop-mini")
    assert laptop.fault("wait", "shop-mini", "--timeout", "1s", code=124)["kind"] == "timeout"
    agent.report("waiting", waitingFor="permission prompt")
    assert laptop.finish(waiting).out == "needs_you\n"
    assert lines.stdout.readline() == b"shop: needs_you\n"
    lines.terminate()
    assert list(statuses(laptop, focus="attention")) == list(statuses(laptop, status="needs_you")) == ["shop-mini"]
    assert laptop.run("wait", "vault-old").out == "ended\n"
    assert "no such session" in laptop.run("wait", "nothing", code=125).err


def test_next_24_prompts_of_other_projects_are_not_shown_to_an_agent(world: World) -> None:
    laptop, agent = world.laptop, world.agents["shop-laptop"]
    for name in ("vault-laptop", "vault-mini"):
        world.agents[name].hook("PermissionRequest", background=True, tool_name="Bash", tool_input={"command": f"make {CANARY}"})
    items = until("both prompts", lambda: (found := [item for item in laptop.ask("inbox") if CANARY in item["command"]])[1:] and found)
    for words in ("inbox", *(f"inbox {item['id']}" for item in items), "events", "fleet", "wait vault-mini"):
        code, said = agent.run(f"--json {words}", "cd ../vault &&")
        assert (code in (0, 5), CANARY in said) == (True, False), words
    assert "hivemesh" in on_terminal(laptop, "fleet", "--search", "vault-laptop").partition(f"make {CANARY}")[2]
    for item in items:
        laptop.ask("deny", item["id"])


@pytest.mark.soak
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


@pytest.mark.soak
def test_a_released_machine_carries_the_look_and_its_sessions_are_shown_as_published(world: World, tmp_path: Path) -> None:
    laptop = world.laptop
    old = laptop.network.node("old")
    Installation(tmp_path / "installed", V0_1_0).given_to(old)
    agent = Agent(old, "released", repository(old), "old times")
    on_terminal(laptop, "fleet")
    laptop.network.pair(laptop, old.up())
    until("its session", lambda: statuses(laptop).get(agent.name) == "your_turn")
    shown = laptop.run("session", "show", agent.name)
    assert ("about old times" in shown.out, "update hivemesh there" in shown.err) == (True, True), shown
    assert laptop.ask("session", "show", agent.name)["recent"] is None
    assert laptop.fault("session", "show", agent.name, "--turns", code=5)["reason"] == "version"
    assert laptop.run("wait", agent.name).out == "your_turn\n"
    until("it has the look", lambda: b"\x44look" in old.bytes_at_rest())
    old.end()


@pytest.mark.soak
def test_after_a_weekend_the_table_goes_back_to_friday(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        listen = laptop.ask("status")["listen"][0]
        for node in (laptop, mini):
            node.end()
            with closing(Database(node.home / "mesh.db", store.SCHEMA)) as database:
                trio.run(database.write, lambda connection: store.put_fact(connection, "last look", (now_ms() - 65 * HOUR_MS).to_bytes(8)))
        for name, hours in (("saturday", 50), ("thursday", 100)):
            write_session(mini, name, mini.user / "shop", f"{name} work", hours * HOUR_MS)
        laptop.up(listen=listen)
        mini.up()
        until("the weekend", lambda: statuses(laptop, table=True) == {"saturday": "ended"})
        assert laptop.ask("fleet", "--all") == []
        assert "finished saturday work" in on_terminal(laptop, "fleet")
        until("mini knows of the look", lambda: not statuses(mini, table=True))
        assert "please, saturday work" in laptop.run("session", "show", "sat").out


@pytest.mark.soak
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


@pytest.mark.soak
@needs("claude", "codex", "tmux")
@pytest.mark.parametrize("agent", ["claude", "codex"])
def test_next_24_a_real_agent_keeps_its_project_wherever_it_goes(tmp_path: Path, agent: str) -> None:
    with open_network(tmp_path) as network, open_agents(laptop := network.node("laptop")) as agents:
        shop, vault = repository(laptop), repository(laptop, "vault")
        write_session(laptop, "of-shop", shop, "the tax")
        write_session(laptop, "of-vault", vault, CANARY)
        show = f"PYTHONPATH={ROOT} {shlex.join(laptop.words())} session show"
        (shop / "read.sh").write_text(f"cd ../vault; for one in shop vault; do {show} of-$one; done >../said 2>&1")
        laptop.up()
        agents.install_hooks(agent, hooks_config(find_home(str(laptop.home), {}), agent))
        if agent == "codex":  # The terminal in the other project starts the server that runs the commands of both.
            other = agents.terminal(agent, vault)
            other.prompt("SAY idle")
            other.wait_said("idle")
            until("the other session is idle", lambda: "your_turn" in statuses(laptop, project="vault").values())
        terminal = agents.terminal(agent, shop)
        terminal.prompt(f"{'DO' if agent == 'claude' else 'ESCALATE'} sh read.sh", "SAY read")
        until("it asks", lambda: "needs_you" in statuses(laptop, project="shop").values())
        terminal.answer()
        terminal.wait_said("read")
        said = (laptop.user / "said").read_text()
        assert ("please, the tax" in said, "only its own project" in said, CANARY in said) == (True, True, False), said
        (session,) = (name for name in statuses(laptop, project="shop") if name != "of-shop")
        laptop.run("say", session, "SAY once more")
        assert laptop.ask("wait", session)["last_words"] == "once more"


@pytest.mark.soak
def test_a_task_goes_on_when_wait_runs_out_of_time(world: World) -> None:
    task = world.laptop.ask("run", "mini", "--no-tree", "--detach", "--", "sleep", "600")["task"]
    assert "goes on" in world.laptop.run("wait", task, "--timeout", "1s", code=124).err
    world.laptop.ask("cancel", task)
    world.laptop.run("wait", task, "--timeout", "99999w", code=130)


def test_wait_takes_a_session_with_more_subagents_than_its_record_holds(world: World) -> None:
    path = write_session(world.mini, "crowd", world.mini.user / "shop", "many", HOUR_MS).path(world.mini.user / ".claude")
    folder = path.with_suffix("") / "subagents"
    folder.mkdir(parents=True)
    for number in range(70):
        line = {"type": "user", "agentId": f"a{number}", "timestamp": stamp(now_ms() - HOUR_MS), "message": {"content": "look around " * 9}}
        (folder / f"agent-a{number}.jsonl").write_text(json.dumps(line))

    def counted() -> bool:
        rows: Any = call(find_home(str(world.laptop.home), {}), "fleet", {"all": True})
        return any(len(row["subagents"]) + row["subagents_omitted"] == 70 for row in rows)

    until("all sub-agents are counted", counted)
    assert world.laptop.run("wait", "crowd").out == "ended\n"
