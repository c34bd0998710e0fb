"""``fleet``, ``session show`` and ``wait`` on two machines, for a person and from an agent's shell."""

from __future__ import annotations

import json
import shlex
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from node.base.home.paths import find_home
from node.cli.client import call
from node.hooks.command import hook_argv
from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, git, repository, until
from tests.support.fakes.transcripts import Claude, process_note, stamp, start_of
from tests.support.reference.replies import check_replies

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
    made.result(
        made.call("Edit", {"file_path": f"{name}.py", "old_string": "rate = 7", "new_string": "rate = 19"}),
        "only-pulled",
    )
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
        self.process = subprocess.Popen(
            ["sh"], executable=program, cwd=folder, env=node.environ, stdin=pipe, stdout=pipe
        )
        node.network.begun.append(self.process)
        self.report("idle")

    def report(self, status: str, **more: Any) -> None:
        pid = self.process.pid
        path = self.node.user / ".claude" / "sessions" / f"{pid}.json"
        path.parent.mkdir(exist_ok=True)
        note = process_note(
            pid, self.name, start_of(pid), status=status, statusUpdatedAt=now_ms(), cwd=self.transcript.cwd, **more
        )
        path.with_suffix(".new").write_text(json.dumps(note))
        path.with_suffix(".new").replace(path)

    def hook(self, event: str, *, background: bool = False, **fields: object) -> str:
        given = json.dumps({"session_id": self.name, "cwd": self.transcript.cwd, "hook_event_name": event, **fields})
        hook = shlex.join(hook_argv(find_home(str(self.node.home), {}), "claude", event))
        return self.shell(
            f"printf %s {shlex.quote(given)} | CLAUDE_CODE_ENTRYPOINT=cli {hook} "
            + (">/dev/null &" if background else "2>&1")
        )[1]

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


def start_world(network: Network) -> World:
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
    return World(laptop, mini, {agent.name: agent for agent in agents})


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_network(tmp_path_factory.mktemp("view")) as network:
        yield start_world(network)


def test_turns_are_pulled_from_the_other_machine_without_secrets(world: World) -> None:
    turns = world.laptop.ask("session", "show", "shop-m", "--turns")
    assert turns == world.mini.ask("session", "show", "shop-m", "--turns")
    assert [(turn["turn"], turn["role"], turn["state"]) for turn in turns] == [
        (1, "user", "done"),
        (2, "assistant", "done"),
    ]
    edit, bash = (part for part in turns[1]["parts"] if part["kind"] == "call")
    assert (edit["tool"], edit["ok"], edit["result"]) == ("Edit", True, "only-pulled")
    assert edit["diff"].endswith("-rate = 7\n+rate = 19")
    assert bash["input"]["command"].startswith("login ")
    assert TOKEN not in json.dumps(turns)
    assert "please, the tax" in world.laptop.run("session", "show", "shop-m").out
    assert b"only-pulled" not in world.laptop.bytes_at_rest()
    assert "shop-laptop, shop-mini" in world.laptop.fault("session", "show", "shop", code=2)["message"]


def test_an_agent_reads_only_its_own_project(world: World) -> None:
    laptop, agent = world.laptop, world.agents["shop-laptop"]
    task = laptop.lines("run", "mini", "--", "sh", "-c", f"echo {CANARY} | tee b.txt", cwd=laptop.user / "vault")[-1][
        "task"
    ]
    elsewhere = f"cd ../vault && HIVEMESH_TASK={task} CODEX_THREAD_ID=vault-laptop"
    sessions = [f"session show vault-{name}" for name in ("laptop", "mini", "old", "laptop --turns", "mini --turns")]
    for words in (*sessions, *(f"{verb} {task}" for verb in ("task show", "logs", "diff", "wait"))):
        code, said = agent.run(f"--json {words}", elsewhere)
        assert (code, json.loads(said)["error"]["reason"]) == (
            125 if words.startswith("wait") else 5,
            "agent_caller",
        ), words
        assert CANARY not in said
    for words in ("task list --all", "self events", "wait vault-mini", "fleet --all"):
        code, said = agent.run(f"--json {words}", elsewhere)
        assert (code, CANARY in said) == (0, False), words
    rows = {row["session"]: row for row in json.loads(said)}
    assert [rows["vault-mini"][key] for key in ("name", "project", "status", "cwd")] == [
        "mini",
        "vault",
        "your_turn",
        None,
    ]
    assert rows["shop-mini"]["title"] == "about the tax"
    assert json.loads(agent.run(f"--json fleet --search {CANARY}")[1]) == []
    assert len(statuses(laptop, search=CANARY)) == 2
    assert "please, the tax" in agent.run("session show shop-mini --turns", elsewhere)[1]


def test_an_agent_gains_nothing_by_renaming_its_project(world: World) -> None:
    laptop, agent = world.laptop, world.agents["shop-laptop"]
    git(laptop, laptop.user / "shop", "config", "hivemesh.project", "vault")
    until("renamed", lambda: "shop-laptop" in statuses(laptop, project="vault"))
    assert agent.run("session show vault-mini")[0] == 5
    git(laptop, laptop.user / "shop", "config", "--unset", "hivemesh.project")
    until("renamed back", lambda: "shop-laptop" in statuses(laptop, project="shop"))


def test_a_task_goes_on_when_wait_runs_out_of_time(world: World) -> None:
    task = world.laptop.ask("run", "mini", "--no-tree", "--detach", "--", "sleep", "600")["task"]
    assert "keeps running" in world.laptop.run("wait", task, "--timeout", "1s", code=124).err
    world.laptop.ask("task", "cancel", task)
    world.laptop.run("wait", task, "--timeout", "99999w", code=130)


def test_wait_takes_a_session_with_more_subagents_than_its_record_holds(world: World) -> None:
    path = write_session(world.mini, "crowd", world.mini.user / "shop", "many", HOUR_MS).path(
        world.mini.user / ".claude"
    )
    folder = path.with_suffix("") / "subagents"
    folder.mkdir(parents=True)
    for number in range(70):
        line = {
            "type": "user",
            "agentId": f"a{number}",
            "timestamp": stamp(now_ms() - HOUR_MS),
            "message": {"content": "look around " * 9},
        }
        (folder / f"agent-a{number}.jsonl").write_text(json.dumps(line))

    def counted() -> bool:
        rows: Any = call(find_home(str(world.laptop.home), {}), "fleet", {"all": True})
        return any(len(row["subagents"]) + row["subagents_omitted"] == 70 and row["status"] == "ended" for row in rows)

    until("all sub-agents are counted, and the search for the session's process is over", counted)
    check_replies("Session", *world.laptop.ask("fleet", "--all"))
    check_replies("Peer", *world.laptop.ask("machine", "list", "--rights"))
    assert world.laptop.run("wait", "crowd").out == "ended\n"
