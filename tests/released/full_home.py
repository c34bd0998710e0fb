"""Fills a home by the commands of a released version, so that each of its databases and state files has something.

The home is ``laptop``'s. ``mini`` is the same person's other machine, and ``ben`` another person's.
"""

from __future__ import annotations

import json
import subprocess
import time
from concurrent.futures import Future
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from node.base.system.wheel import build_wheel
from node.cli.client import call
from node.hooks.command import hook_argv
from node.sessions.sample import write_sample
from tests.process.coordination import AgentProcess, Session, home_of, operate
from tests.process.jobs import WRITER, Rule, job_models, with_agents
from tests.process.nodes import ROOT, Network, Node, git, repository, until
from tests.process.terminals import wait_for
from tests.released.installation import Installation
from tests.support.fakes.chat_server import open_chat_server
from tests.support.fakes.phones import Authority, Visitor
from tests.support.fakes.ports import free_port
from tests.support.fakes.transcripts import Claude, Codex

OPTIONS = ("--api", "127.0.0.1:0")
"""Of the laptop's ``up``."""
FILES = {
    "README.md": "# Shop\n\n## How prices are calculated\n\nPrices are whole cents, rounded half up.\n",
    "prices.py": 'def round_price(cents: float) -> int:\n    """Round half up."""\n    return int(cents + 0.5)\n',
    ".gitignore": "node_modules\n",
    ".hivemesh/setup": "mkdir -p node_modules; echo installed > node_modules/lib; echo ran >> {runs}\n",
    ".hivemesh/rules": 'deny command="make publish"\n',
}
RULES = (
    'deny command="make deploy*" say="ask Ana"',
    "limit usd=500 per=day then=ask",
    'when status=your_turn then=run:"true"',
)
CLUSTER = """
import sys, pathlib
from node.tasks.state.clusters import Cluster, ClusterTable
ClusterTable(pathlib.Path(sys.argv[1])).store({"hpc": Cluster("hpc", "slurm", sys.argv[2], partition="gpu")})
"""


class ReleasedSession(Session):
    """A light Claude Code with the hook of an installation."""

    def __init__(self, node: Node, folder: Path, process: AgentProcess, packages: Path) -> None:
        self._packages = packages
        super().__init__(node, folder, "claude", process)

    def begin_hook(self, event: str, **fields: object) -> Future[list[Any]]:
        given = {
            "session_id": self.id,
            "cwd": str(self.folder),
            "transcript_path": str(self.path),
            "hook_event_name": event,
            **fields,
        }
        argv = [
            word.replace(f"{ROOT}/node/", f"{self._packages}/node/")
            for word in hook_argv(home_of(self.node), self.agent, event)
        ]
        return self.begin(argv, stdin=json.dumps(given))


@dataclass
class FullHome:
    """The machines, and what was made on them.

    Attributes:
        stack: Ends the sessions and stand-ins.
        made: Ids and tokens, by what they stand for.
    """

    network: Network
    released: Installation
    stack: ExitStack
    made: dict[str, str] = field(default_factory=dict)

    def fill(self) -> None:
        """Make it all; only ``laptop`` runs afterwards."""
        self._machines()
        for step in (
            self._tasks,
            self._hive,
            self._jobs,
            self._sessions,
            self._terminals,
            self._gate,
            self._outsiders,
            self._web,
            self._coordination,
        ):
            step()
        call(
            home_of(self.mini),
            "update",
            {"nodes": ["laptop"], "older": False},
            timeout_s=60,
            data=build_wheel().content,
        )
        self.mini.end()
        self._what_waits()

    def stop(self) -> None:
        """Stop the laptop's node, and have the hook decide a call without it."""
        self.laptop.end()
        self.writer.hook("PreToolUse", tool_name="Bash", tool_use_id="t2", tool_input={"command": "make deploy"})

    def python(self, script: str, *words: object) -> str:
        """Run a script with the released version's modules."""
        environ = self.laptop.environ | {"PYTHONPATH": str(self.packages)}
        argv = [self.released.program.with_name("python"), "-c", script, *map(str, words)]
        return subprocess.run(
            argv, env=environ, cwd=self.laptop.user, check=True, stdout=subprocess.PIPE, text=True, timeout=60
        ).stdout

    @property
    def packages(self) -> Path:
        return self.released.packages / "hivemesh" / "packages"

    def written(self, pattern: str) -> None:
        """Wait for a file that the node writes in the background."""
        until(f"the home has {pattern}", lambda: any(self.laptop.home.glob(pattern)))

    def _machines(self) -> None:
        self.models = self.stack.enter_context(job_models())
        nodes = self.laptop, self.mini, ben = [
            self.released.given_to(self.network.node(name)) for name in ("laptop", "mini", "ben")
        ]
        for node in nodes:
            node.settings = f'runs = "mine"\n{node.settings}keep = ["node_modules"]\n'
            node.environ = with_agents(node.environ, node.user / "bin", self.models, ("claude",), real=False)
            write_sample(node.user / ".claude", node.user / ".codex", int(time.time() * 1000))
        # Whenever a node asks the scripted agent for its version or models, that writes a transcript, which would count
        # as spending.
        (self.laptop.user / "bin/claude").write_text("#!/bin/sh\n")
        self.authority = Authority(self.network.folder)
        self.authority.issue("127.0.0.1")
        self.laptop.environ["SSL_CERT_FILE"] = str(self.authority.file)
        self.laptop.settings += (
            f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{self.authority.certificate_file}"\n'
            f'key = "{self.authority.key_file}"\n'
        )
        for node in nodes:
            node.up(*OPTIONS * (node is self.laptop), wait=False)
        for node in nodes:
            node.facts = node.first_line()
        self.network.pair(self.laptop, self.mini)
        self.network.pair(self.laptop, ben, "--for", "ben")
        self.shop = self._shop(self.laptop)
        self.laptop.ask("share", "add", "shop", "--with", "ben", "--see", "detail", "--yes", cwd=self.shop)
        self.laptop.ask("lesson", "share", "trust", "ben", "high", "--yes")
        ben.end()
        self.laptop.end()  # On its new port it has to dial mini, and so stores an address.
        self.python(CLUSTER, self.laptop.home / "clusters", self.laptop.user)  # ``cluster add`` needs a Slurm cluster.
        self.address = f"127.0.0.1:{free_port()}"
        until("they are linked again", partial(self.laptop.up(*OPTIONS, listen=self.address).sees, self.mini))
        self.laptop.ask("invite", "--code")
        self.laptop.ask("init", "--yes")

    def _shop(self, node: Node) -> Path:
        shop = repository(node)
        (shop / ".hivemesh").mkdir()
        for name, text in FILES.items():
            (shop / name).write_text(text.replace("{runs}", str(self.network.folder / "setups")))
        git(node, shop, "add", "-A")
        git(node, shop, "commit", "-q", "-m", "two")
        return shop

    def _tasks(self) -> None:
        laptop, mini = self.laptop, self.mini
        (laptop.home / "carry/shop").mkdir(parents=True)
        (laptop.home / "carry/shop/.env.test").write_text("MODE=test\n")
        laptop.ask("config", "set", "tasks.carry", ".env.test")
        for name in ("applied", "result"):
            laptop.run("run", "--yes", "mini", "--", "sh", "-c", f"echo out; echo new > {name}.txt", cwd=self.shop)
            self.made[name] = operate(laptop, "tasks")[0]["task"]
        laptop.ask("apply", self.made["applied"])
        self.far_shop = mini.user / "shop"
        git(mini, mini.user, "clone", "-q", str(self.shop), "shop")
        mini.run("run", "--yes", "laptop", "--", "cat", "node_modules/lib", cwd=self.far_shop)

    def _jobs(self) -> None:
        laptop, shop, plan = self.laptop, self.shop, self.laptop.user / "tasks.toml"
        laptop.ask("job", "profile", "edit", "check", "test -e a.txt", "--anyway", "--yes", cwd=shop)
        laptop.ask("job", "models", "set", "reviewer", "claude:haiku")
        # A step that is mended, and a test that is flaky three times: each leaves its own kind of history.
        self.models.rules.append(Rule((WRITER,), ["WRITE cart.txt wrong", "WRITE cart.txt right"]))
        steps = [
            'name = "cart"\non = "mini"\nprompt = "Add a cart"\n'
            'verify = "grep right cart.txt || { echo FAILED t.py::test_cart; exit 1; }"'
        ]
        for name in ("a", "b", "c"):
            flaky = f"mkdir {self.network.folder}/flaky-{name} || exit 0; echo FAILED t.py::test_race; exit 1"
            steps.append(f'name = "{name}"\nrun = "touch {name}.out"\nverify = "{flaky}"')
        plan.write_text("".join(f"[[task]]\n{step}\n" for step in steps))
        self.made["job"] = laptop.ask("job", "start", "--file", str(plan), "--detach", "--yes", cwd=shop)["job"]
        laptop.run("wait", self.made["job"])
        laptop.ask("job", "accept", self.made["job"], "--yes", cwd=shop)
        plan.write_text('[[task]]\nname = "lint"\nrun = "true"\n')
        self.mini.run("job", "start", "--file", str(plan), "--on", "laptop", "--yes", cwd=self.far_shop)
        plan.write_text(f'[idle]\nafter = "10h"\n{plan.read_text()}')
        laptop.ask("job", "idle", str(plan), "--yes", cwd=shop)

    def _session(self) -> Session:
        process = AgentProcess(self.laptop, "claude", self.shop)
        self.stack.callback(process.kill)
        session = ReleasedSession(self.laptop, self.shop, process, self.packages)
        until(
            "the session is listed",
            lambda: any(
                row["session"] == session.id and row["status"] == "working" for row in operate(self.laptop, "fleet")
            ),
        )
        return session

    def _sessions(self) -> None:
        laptop, now_ms = self.laptop, int(time.time() * 1000)
        (laptop.home / "prices.txt").write_text("qwen3-coder 1 2 0 0 0\n")
        for line in RULES:
            laptop.ask("rule", "add", line)
        codex = Codex("0199aaaa-0000-7000-8000-000000000001", str(self.shop), at_ms=now_ms - 60_000)
        codex.start()
        codex.token_count(
            100,
            10,
            limits={
                "primary": {"used_percent": 40, "window_minutes": 300, "resets_at": now_ms // 1000 + 9_000},
                "secondary": None,
            },
        )
        codex.ended()
        codex.write(laptop.user / ".codex")
        self.writer, self.reader = self._session(), self._session()
        call_id = self.writer.transcript.call(arguments=(given := {"command": "make lint && make test"}))
        self.writer.hook("PreToolUse", tool_name="Bash", tool_use_id=call_id, tool_input=given)
        self.writer.transcript.approved(call_id)
        self.writer.save()
        self.writer.prompt("Add a cart to the shop.")
        self.writer.hook("PreCompact", trigger="manual")
        self.reader.stop()
        for pattern in ("checkpoints/*", "notices.json"):
            self.written(pattern)

    def _terminals(self) -> None:
        laptop = self.laptop
        self.made["terminal"] = laptop.ask(
            "terminal", "new", "--name", "api", "--worktree", "fix/login", "--no-setup", cwd=self.shop
        )["terminal"]
        laptop.run("terminal", "type", "api", "kept=42; echo is$kept", "--enter")
        wait_for(laptop, self.made["terminal"], "is42")
        laptop.ask("terminal", "put", "api", str(self.shop / "README.md"))
        moving = Claude("0a1b2c3d-0000-4000-8000-000000000002", str(self.shop), at_ms=int(time.time() * 1000) - 60_000)
        moving.prompt()
        moving.reply()
        moving.write(laptop.user / ".claude")
        until(
            "the session is listed",
            lambda: any(row["session"] == moving.session for row in operate(laptop, "fleet", all=True)),
        )
        self.mini.ask("config", "add", "sessions.answer_from", "laptop")
        laptop.ask("session", "move", moving.session, "mini", "--yes")
        self.made["moved"] = moving.session

    def _hive(self) -> None:
        laptop = self.laptop
        laptop.ask("lesson", "add")
        kept, muted, gone = (
            laptop.ask("lesson", "add", text, "--project", "shop")["lesson"]
            for text in ("Prices are cents.", "Use tabs.", "Use floats.")
        )
        laptop.ask("lesson", "accept", kept, "--yes")
        laptop.ask("lesson", "export", "--claude", kept, "--yes", cwd=self.shop)
        laptop.ask("lesson", "mute", muted)
        laptop.ask("lesson", "remove", gone)
        self.mini.ask("lesson", "add", "Releases are on Mondays.")
        self.mini.ask("lesson", "export", str(file := laptop.user / "lessons.json"))
        laptop.ask("lesson", "import", str(file), "--yes")

    def _gate(self) -> None:
        laptop = self.laptop
        laptop.ask("allow", laptop.ask("rule", "suggest", "--starter")["id"], "--yes")
        laptop.ask("rule", "mode", "auto", "--project", "shop", "--yes")
        laptop.ask("config", "set", "brain.url", self.stack.enter_context(open_chat_server()).url)
        laptop.ask("config", "set", "brain.model", "small")
        laptop.run("rule", "drill")

    def _outsiders(self) -> None:
        laptop = self.laptop
        laptop.ask("share", "index", "build", str(self.shop), "--project", "shop")
        for label in ("carol", "dave"):
            self.made[label] = laptop.ask("share", "add", "--outsider", "shop", "--label", label)["token"]
        laptop.ask("share", "remove", "--outsider", "dave")
        server = laptop.begin("--json", "share", "index", "serve", "--listen", "127.0.0.1:0", "--tls")
        assert server.stdout is not None
        served = json.loads(server.stdout.readline())
        self.made |= {name: served[name] for name in ("pin", "fingerprint")}
        server.terminate()
        server.communicate(timeout=60)

    def _web(self) -> None:
        self.made["web"] = self.laptop.ask("dashboard", "token", "my-script")["token"]
        self.phone = Visitor(
            self.laptop.ask("dashboard", "phone", "--name", "pixel", "--no-wait")["url"], self.authority
        ).login()
        assert self.phone.ask("/api/me")[0] == 200

    def _coordination(self) -> None:
        laptop, writer, reader = self.laptop, self.writer, self.reader
        writer.ask("mail", "role", "bind", "impl")
        laptop.ask("mail", "role", "bind", "docs", "--session", reader.id)
        writer.hook(
            "PreToolUse",
            tool_name="Edit",
            tool_use_id="t1",
            tool_input={"file_path": str(self.shop / "a.txt"), "old_string": "one", "new_string": "1"},
        )
        writer.ask("claim", "add", "README.md", "--expires", "2h", "--reason", "rewriting it")
        writer.ask("claim", "add", "prices.py", "--mode", "exclusive", "--expires", "2h")
        writer.ask("mail", "subscribe", "docs")
        self.made["mail"] = laptop.ask("mail", "send", "impl", "review the auth diff")["message"]
        self.written("gate/marks/*")
        shown = writer.hook("PostToolUse", tool_name="Edit", tool_use_id="t1", tool_input={})["hookSpecificOutput"][
            "additionalContext"
        ]
        writer.transcript.add("attachment", attachment={"type": "hook_additional_context", "content": [shown]})
        writer.save()
        self.written("gate/mail.json")
        self.made["long"] = laptop.ask("mail", "send", "docs", "-", stdin="a long text\n" * 2_000)["message"]
        reader.ask("mail")
        writer.ask("mail", "send", "docs", "--kind", "handoff", "Fix paths", "--next", "tests", "--yes")
        work = writer.tool("submit_task", prompt="WRITE work.txt done", on="mini")
        until(
            "it waits for approval, since mini has no sandbox",
            lambda: any(item["task"] == work["id"] for item in operate(self.mini, "inbox")),
        )

    def _what_waits(self) -> None:
        laptop = self.laptop
        plan = laptop.user / "slow.toml"
        plan.write_text(
            f'[[task]]\nname = "slow"\non = "laptop"\nrun = "echo once >> {laptop.user}/starts; '
            f'until [ -e {laptop.user}/go ]; do sleep 0.1; done"\n'
        )
        self.made["unfinished"] = laptop.ask("job", "start", "--file", str(plan), "--detach", "--yes", cwd=self.shop)[
            "job"
        ]
        until("its step runs", (laptop.user / "starts").exists)
        laptop.ask("mail", "send", self.made["moved"], "for a machine that is away")
        laptop.ask("say", self.writer.id, "also update the changelog")
        laptop.ask("session", "pause", self.reader.id)
        laptop.ask("fleet", "hold", "--project", "blog", "--reason", "over budget")
