"""Real nodes with sessions to look at. A session is a transcript, a status file and a process, as Claude Code leaves
them.
"""

from __future__ import annotations

import json
import random
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from node.base.home.paths import find_home
from node.hooks.command import hook_argv
from tests.process.nodes import Network, Node, git, repository, until
from tests.process.prompts import NOWHERE, Session, name_answerers, verb
from tests.support.fakes.transcripts import Claude, claude_usage, process_note, start_of

DAY_MS = 86_400_000
PRICES = (
    'def with_tax(net, percent=19):\n    """Add tax to a price in cents."""\n    return net + net * percent // 100\n\n'
    "\ndef total(lines):\n    return sum(with_tax(line.net) for line in lines)\n"
)
ROUND_HALF_UP = "sed -i 's|net . percent // 100|(net * percent + 50) // 100|' prices.py"
_TESTS = (
    r"""for name in cart checkout invoices prices refunds search; """
    r"""do printf 'tests/test_%s.py \033[32m........\033[0m\n' $name; done"""
)


def start_machines(network: Network, names: Sequence[str | Node], *, hidden: Sequence[str] = ()) -> list[Node]:
    """Start Ana's machines. The first serves the page and may answer for all; the ``hidden`` ones reach each other only
    through a relay.
    """
    nodes = [network.node(name) if isinstance(name, str) else name for name in names]
    for node in nodes:
        node.environ |= {"USER": "ana", "LOGNAME": "ana"}
        (node.user / ".claude/sessions").mkdir(parents=True, exist_ok=True)
        (node.user / ".claude/projects").mkdir(exist_ok=True)
        api = ("--api", "127.0.0.1:0") if node is nodes[0] else ()
        node.up(*api, *(("--advertise", NOWHERE) if node.name in hidden else ()), wait=False)
    for node in nodes:
        node.facts = node.first_line()
        verb(node, "config.set", key="runs", value="mine")
    founder = next(node for node in nodes if node.name not in hidden)
    for node in nodes:
        if node is not founder:
            node.ask("join", founder.ask("invite", "--trust")["link"])
    for node in nodes[1:]:
        until(
            f"{node.name} is linked",
            lambda node=node: nodes[0].peer(node).get("link") and node.peer(nodes[0]).get("link"),
        )
        name_answerers(node, nodes[0])
    return nodes


class Agent(Session):
    """A session of Claude Code that has had a prompt."""

    def __init__(
        self,
        node: Node,
        cwd: Path | str,
        title: str,
        *,
        branch: str = "main",
        age_s: float = 60,
        prompt: str = "",
        model: str = "claude-sonnet-4-5",
    ) -> None:
        super().__init__(node, Path(cwd))
        self.transcript = Claude(self.id, str(cwd), at_ms=int(1000 * (time.time() - age_s)), branch=branch, model=model)
        self.transcript.title(title)
        self.transcript.prompt(prompt or title)

    def step(
        self, text: str, tool: str, result: str | None = "ok", *, tokens: int = 20_000, **arguments: object
    ) -> Agent:
        """Add a tool call; without a result it still runs."""
        call = self.transcript.call(
            tool, arguments, text=text, usage=claude_usage(tokens // 10, tokens // 8, read=tokens)
        )
        if result is not None:
            self.transcript.approved(call) if result == "ok" else self.transcript.result(call, result)
        return self

    def reply(self, text: str, tokens: int = 20_000) -> Agent:
        self.transcript.reply(text, usage=claude_usage(tokens // 10, tokens // 8, read=tokens))
        self.transcript.ended()
        return self

    def write(self, status: str | None = None, process: subprocess.Popen[bytes] | None = None) -> Agent:
        """Write the transcript, and with a status (``busy``, ``idle``) start a process for it."""
        folder = self.node.user / ".claude"
        self.transcript.write(folder)
        if status is not None:
            self.process = process or getattr(self, "process", None) or subprocess.Popen(["sleep", "3600"])
            self.node.network.begun.append(self.process)
            pid = self.process.pid
            note = process_note(
                pid, self.id, start_of(pid), cwd=str(self.cwd), status=status, statusUpdatedAt=self.transcript.at_ms
            )
            (folder / "sessions" / f"{pid}.json").write_text(json.dumps(note))
        return self

    def event(self, name: str, **fields: object) -> subprocess.Popen[bytes]:
        """Start the hook for an event that is no tool call."""
        given = json.dumps({"session_id": self.id, "cwd": str(self.cwd), "hook_event_name": name, **fields})
        words = [
            "sh",
            "-c",
            'given=$1; shift; printf %s "$given" | "$@"',
            "sh",
            given,
            *hook_argv(find_home(str(self.node.home), {}), "claude", name),
        ]
        hook = subprocess.Popen(
            words,
            env={"HOME": str(self.node.user), "CLAUDE_CODE_ENTRYPOINT": "cli"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        self.node.network.begun.append(hook)
        return hook


def shop(node: Node) -> Path:
    """Make a repository with a module whose rounding is wrong."""
    folder = repository(node)
    (folder / "prices.py").write_text(PRICES)
    git(node, folder, "add", "-A")
    git(node, folder, "commit", "-q", "-m", "Add prices")
    return folder


def run_task(node: Node, worker: Node, *argv: str, cwd: Path | None = None) -> str:
    """Start a task; returns its id."""
    return str(node.ask("run", worker.name, "--detach", *(() if cwd else ("--no-tree",)), "--", *argv, cwd=cwd)["task"])


def wait_task(node: Node, task: str, state: str = "done") -> dict[str, Any]:
    return dict(
        until(f"the task is {state}", lambda: (found := verb(node, "task", task=task))["state"] == state and found)
    )


def _history(nodes: Sequence[Node]) -> None:
    chance = random.Random(5)
    for day in range(1, 14):
        for number in range(1 if day % 7 in (5, 6) else chance.randint(3, 7)):
            folder, model = (
                chance.choice(("shop", "shop", "storefront", "infra")),
                chance.choice(("claude-opus-4-5", "claude-sonnet-4-5")),
            )
            past = Agent(
                chance.choice(nodes),
                f"/home/ana/src/{folder}",
                f"Earlier work {number}",
                age_s=day * 86_400 + 60 * number + 600,
                model=model,
            )
            for command in chance.sample(
                ("pytest -q", "npm test", "make lint", "git push origin HEAD", "terraform plan", "cargo build"), 3
            ):
                past.step("Next step.", "Bash", command=command, tokens=chance.randint(100_000, 400_000))
            past.reply("Done.").write()


def working_day(network: Network) -> tuple[list[Node], dict[str, str]]:
    """Make a fleet in the middle of a day; returns its machines, and the ids of a session and two tasks."""
    laptop, mini, tower, builder = nodes = start_machines(
        network, ("laptop", "mini", "tower", "builder"), hidden=("laptop", "tower")
    )
    _history(nodes)
    src, opus = "/home/ana/src", "claude-opus-4-5"
    migrate = Agent(
        mini,
        f"{src}/shop",
        "Split the orders table",
        branch="orders-v2",
        age_s=130,
        model=opus,
        prompt="Split orders into orders and order_lines, and migrate staging.",
    )
    migrate.step("I will look at the present schema first.", "Read", file_path="db/schema.sql", tokens=60_000)
    migrate.step(
        "The lines are a JSON column. I will write a migration that unpacks them.",
        "Write",
        file_path="migrations/0042_orders.sql",
        content="create table order_lines ();\n",
        tokens=80_000,
    )
    migrate.step(
        "Now the tests, against a scratch database.",
        "Bash",
        "48 passed in 6.2s",
        command="pytest -q tests/orders",
        tokens=90_000,
    )
    migrate.step(
        "All 48 tests pass. The migration is ready for staging.",
        "Bash",
        None,
        command="psql staging -f migrations/0042_orders.sql",
        tokens=96_000,
    ).write("busy")
    cache = Agent(tower, f"{src}/storefront", "Cache the product pages", branch="page-cache", age_s=50)
    question = {
        "question": "How long may a cached price be out of date?",
        "options": [{"label": "1 minute"}, {"label": "1 hour"}],
    }
    cache.step("One thing is for you to decide.", "AskUserQuestion", None, questions=[question], tokens=70_000).write(
        "busy"
    )
    Agent(laptop, f"{src}/shop", "Fix VAT rounding in invoices", branch="vat", age_s=420, model=opus).step(
        "Testing.", "Bash", command="pytest -q", tokens=70_000
    ).reply("Totals now round half up. All tests pass.", 82_000).write("idle")
    Agent(mini, f"{src}/infra", "Upgrade Postgres to 17", branch="pg17", age_s=1500).reply(
        "The plan changes 3 resources and destroys none.", 64_000
    ).write("idle")
    for node, project, title, branch, command, tokens in (
        (tower, "storefront", "Speed up the checkout page", "checkout", "npm run bench", 102_000),
        (builder, "shop", "Find the flaky refund test", "main", "pytest --count 200 -k refund", 38_000),
        (laptop, "docs", "Write the API guide", "api-guide", "mkdocs build --strict", 56_000),
    ):
        Agent(node, f"{src}/{project}", title, branch=branch, age_s=tokens / 4000).step(
            "Measuring.", "Bash", None, command=command, tokens=tokens
        ).write("busy")
    folder = shop(laptop)
    for name, script in (
        ("pytest", f"{_TESTS}; exec sleep 600"),
        ("fix-rounding", ROUND_HALF_UP),
        ("lint", "echo 'prices.py:7: unused name'; exit 1"),
    ):
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    git(laptop, folder, "add", "-A")
    git(laptop, folder, "commit", "-q", "-m", "Add scripts")
    wait_task(laptop, run_task(laptop, tower, "./lint", "--all", cwd=folder), "failed")
    fixed = run_task(laptop, mini, "./fix-rounding", cwd=folder)
    wait_task(laptop, fixed)
    tests = run_task(laptop, builder, "./pytest", "-n", "16", "tests/", cwd=folder)
    wait_task(laptop, tests, "running")
    migrate.prompt(command="psql staging -f migrations/0042_orders.sql")
    migrate.item(laptop)
    cache.prompt("AskUserQuestion", questions=[question])
    cache.item(laptop)
    until("all sessions are listed", lambda: len(verb(laptop, "fleet")) >= 7)
    for node in nodes:
        verb(node, "hive.learn")
    verb(nodes[0], "lesson.add", text="Prices are whole cents.", project="shop")
    return nodes, {"session": f"{mini.id}/{migrate.id}", "fixed": fixed, "tests": tests}


def close_sessions(machines: list[Node], processes: list[subprocess.Popen[bytes]]) -> None:
    """End the sessions of some processes as ``/exit`` does. Killed during a turn, each would get an inbox item."""
    for node in machines:
        for process in processes:
            status_file = node.user / f".claude/sessions/{process.pid}.json"
            if not status_file.exists():
                continue
            status = json.loads(status_file.read_text())
            agent = Agent(node, status["cwd"], "closing")
            agent.id = status["sessionId"]
            agent.event("SessionEnd", reason="prompt_input_exit").wait()
