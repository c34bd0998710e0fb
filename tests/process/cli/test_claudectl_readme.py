"""The README of claudectl from top to bottom, on two real nodes: each line must give what that page promises.

Lines stand as they do there; ``Reader.values`` has what a reader puts in place of their ids, ports and paths.
"""

from __future__ import annotations

import ast
import json
import os
import re
import shlex
import signal
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, chdir, contextmanager, suppress
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest

from node.base.home.lock import lock_holder
from node.cli.commands.doctor import drill
from tests.process.coordination import AgentProcess, Session, home_of, operate
from tests.process.jobs import PLANNER, WRITER, Fleet, letter, open_job_fleet, with_agents
from tests.process.nodes import NEAR_S, Node, Ran, until
from tests.support.fakes.chat_server import completion, open_chat_server, response
from tests.support.fakes.commands import call_here
from tests.support.fakes.old_lines import README_RULES
from tests.support.fakes.plans import CLAUDECTL_JSON, CLAUDECTL_TOML
from tests.support.fakes.ports import free_port
from tests.support.fakes.screens import Terminal

SETTINGS = 'discovery = false\napi.listen = "off"\nhive.distil = "off"\n'
FILES = {
    **{f"{folder}/keep": "" for folder in ("services", "backend", "docs", "src")},
    "README.md": "# Shop\n\n## Auth\n\nAuth is structured as a middleware that checks a JWT.\n",
    "tasks.toml": CLAUDECTL_TOML,
    "tasks.json": CLAUDECTL_JSON,
}
ELSEWHERE = {
    "claudectl demo": "tests/process/cli/test_demo.py",
    "claudectl relay discover": "tests/lan/test_nodes.py",
    'claudectl --new --cwd ./backend --prompt "Add auth"': "tests/process/cli/test_old_terminal_lines.py",
}
"""Lines that need nodes, a LAN or a real agent of their own, with the test that runs them."""


@dataclass
class Reader:
    """Somebody who has set the alias, and types the lines in the repository ``myproject``."""

    fleet: Fleet
    node: Node
    folder: Path
    stack: ExitStack
    values: dict[str, str] = field(default_factory=dict)

    def words(self, line: str, more: tuple[str, ...] = ()) -> list[str]:
        return [*(self.values.get(word, word) for word in shlex.split(line)), *more]

    def types(self, line: str, *more: str, cwd: Path | None = None, code: int | None = 0, stdin: str = "") -> Ran:
        """Run a line; within this process, which is faster, unless it starts a node or is a program for others."""
        if stdin or lock_holder(home_of(self.node)) is None or line.startswith(("claudectl init", "claudectl doctor")):
            return self.node.run(*self.words(line, more), cwd=cwd or self.folder, code=code, stdin=stdin, timeout_s=240)
        with chdir(cwd or self.folder):
            ran = call_here(self.node.home, *self.words(line, more), environ=self.node.environ)
        assert code in (None, ran.code), (line, ran)
        return Ran(*ran)

    def sees(self, line: str, *more: str, **how: Any) -> str:
        return self.types(line, *more, **how).out

    def reads(self, line: str, *more: str) -> Any:
        return json.loads(self.sees(line, *more, "--json"))

    def shell(self, line: str) -> str:
        """Run a line that needs a shell, in which ``claudectl`` is a script; prints the process id of a job in the
        background.
        """
        (program := self.node.user / "alias/claudectl").parent.mkdir(exist_ok=True)
        program.write_text(f'#!/bin/sh\nexec {shlex.join(self.node.words("claudectl"))} "$@"\n')
        program.chmod(0o755)
        environ = self.node.environ | {"PATH": f"{program.parent}:{self.node.environ['PATH']}"}
        return subprocess.check_output(
            ["sh", "-c", f"{line}\necho $!"],
            env=environ,
            cwd=self.folder,
            stdin=subprocess.DEVNULL,
            text=True,
            timeout=240,
        )

    def on_terminal(self, line: str, *more: str) -> Terminal:
        return on_terminal(self.node, self.folder, *self.words(line, more))

    def looks(self, line: str, text: str) -> str:
        """Run a line until the full screen shows a text, and leave it; returns all that was shown."""
        with self.on_terminal(line) as terminal:
            return leave(terminal, text)

    @contextmanager
    def leaves_running(self, line: str, *more: str, ready: str) -> Iterator[Path]:
        """Run a line that goes on, from when it has printed ``ready``; gives the file of its output."""
        out = self.node.user / "running.txt"
        with (
            out.open("w") as file,
            subprocess.Popen(
                self.node.words(*self.words(line, more)),
                env=self.node.environ,
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
            ) as command,
        ):
            try:
                until(line, lambda: command.poll() is not None or ready in out.read_text(), 120)
                assert command.poll() is None, out.read_text()
                yield out
            finally:
                command.terminate()

    def session(self) -> Session:
        process = AgentProcess(self.node, "claude", self.folder)
        self.stack.callback(process.kill)
        session = Session(self.node, self.folder, "claude", process)
        until("it is listed", lambda: self.row(session).get("status") == "working")
        return session

    def row(self, session: Session) -> dict[str, Any]:
        return next((row for row in operate(self.node, "fleet", all=True) if row["session"] == session.id), {})


def on_terminal(node: Node, folder: Path, *words: str) -> Terminal:
    with chdir(folder):
        return Terminal(
            node.words(*words),
            {key: value for key, value in node.environ.items() if key != "TMUX"} | {"TERM": "xterm-256color"},
            columns=120,
        )


def leave(terminal: Terminal, text: str) -> str:
    terminal.until("? help", 120)
    terminal.until(text, 120)
    terminal.say("q")
    assert terminal.end(120) == 0, terminal.text
    return terminal.text


def verdict(session: Session, command: str = "", *, tool: str = "Bash", **given: str) -> str:
    """Let a session make a call; returns what the hook decides."""
    reply = session.hook(
        "PreToolUse",
        tool_name=tool,
        tool_input=given or {"command": command},
        tool_use_id="toolu_1",
        permission_mode="default",
    )
    return str(reply.get("hookSpecificOutput", {}).get("permissionDecision", ""))


def get(port: int, path: str, token: str = "", body: object = None) -> tuple[int, str]:
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    request = urllib.request.Request(
        f"http://127.0.0.1:{port}{path}", None if body is None else json.dumps(body).encode(), headers
    )
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=NEAR_S) as reply:
            return reply.status, reply.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


def get_started(you: Reader) -> Session:
    assert "0 decisions tracked" in you.sees("claudectl --brain-stats impact"), (
        "the very first line needs no running node"
    )
    assert b"--brain-stats" not in Path(f"/proc/{lock_holder(home_of(you.node))}/cmdline").read_bytes(), (
        "a line may hold a secret"
    )
    you.types("claudectl init", "--yes")
    assert "nothing is missing" in you.sees("claudectl init --check", "--agent", "claude")
    assert "up to date" in you.sees("claudectl init --upgrade")
    assert {
        row["state"]
        for row in json.loads(you.sees("claudectl doctor", "--json", code=None))
        if row["check"] in ("node", "settings")
    } == {"ok"}
    one = you.session()
    you.looks("claudectl", "myproject")
    assert one.id[:8] in you.sees("claudectl")
    return one


def the_brain(you: Reader, one: Session) -> None:
    for line, mode in (
        ("claudectl --brain", "advise"),
        ("claudectl --brain --auto-run", "auto"),
        ("claudectl --mode on", "advise"),
        ("claudectl --mode auto", "auto"),
    ):
        you.types(line)
        assert operate(you.node, "rule.mode.show")["mode"] == mode
    assert verdict(one, "git push --force origin main") in ("ask", "deny")
    until("it is exported", lambda: "git push --force origin main" in you.sees("claudectl --brain-export"))
    (decision,) = json.loads(you.sees("claudectl --brain-export json --project myproject"))
    assert (decision["source"], bool(decision["because"])) == ("danger", True)
    assert json.loads(you.sees("claudectl --brain-export json --project acme")) == []
    assert json.loads(you.sees(f"claudectl --brain-export json --pid {one.pid}")) == [decision]
    assert "git push" in you.sees("claudectl --brain-review", "--all")
    you.types("claudectl --brain-mark-canonical", decision["decision"], code=2)
    you.types("rule review", decision["decision"], "deny")
    assert "confirmed: the right answer is deny" in you.sees(
        "claudectl --brain-mark-canonical", decision["decision"][:8]
    )
    assert (
        "critical" in you.sees("claudectl --brain-stats tier"),
        "the gate" in you.sees("claudectl --brain-stats latency"),
    ) == (True, True)
    assert "cleanupPeriodDays" in you.types("claudectl --clean", code=2).err
    assert "1 decision tracked" in you.sees("claudectl --brain-stats impact")
    assert "true" in you.sees("claudectl --brain --insights on")
    assert "insight" in "".join(you.types("claudectl --brain --insights")[1:])
    for line, seen in (
        ("claudectl --headless --brain --auto-run", "gate.decided"),
        ("claudectl --headless --brain --auto-run --json", '"event":"gate.decided"'),
    ):
        with you.leaves_running(line, ready="events --follow") as out:
            until(
                "the decision is printed",
                lambda out=out, seen=seen: verdict(one, "git push -f") is None or seen in out.read_text(),
            )
    (log := you.node.user / ".claudectl/autopilot.jsonl").parent.mkdir()
    pid = int(you.shell("nohup claudectl --headless --brain --auto-run > ~/.claudectl/autopilot.jsonl 2>&1 &"))
    try:
        until(
            "the decision is written",
            lambda: verdict(one, "git push -f") is None or (log.exists() and "gate.decided" in log.read_text()),
            120,
        )
        assert one.id[:8] in you.sees("claudectl")
    finally:
        os.kill(pid, signal.SIGTERM)


def coordination(you: Reader, one: Session, two: Session) -> None:
    edit = {"tool": "Edit", "file_path": str(you.folder / "src/app.rs")}
    you.values |= {"sess_1": one.id, "sess_2": two.id}
    lease = you.values["lease_123"] = you.reads(
        "claudectl coord claim --session sess_1 --path src/app.rs --mode exclusive"
    )["claim"]
    assert (verdict(one, **edit), verdict(two, **edit) in ("ask", "deny")) == ("", True)
    assert "src/app.rs" in you.sees("claudectl coord leases")
    you.types("claudectl coord release lease_123")
    assert lease not in you.sees("claudectl coord leases --json")
    you.types("claudectl coord handoff --from sess_1 --to sess_2 --task task_1 --summary 'Fix path normalization'")
    assert "Fix path normalization" in you.sees(f"claudectl coord context --session {two.id}")
    pause = you.values["intr_123"] = you.reads(
        "claudectl coord raise --type pause --target sess_1 --reason 'lease conflict'"
    )["message"]
    until(
        "the pause is listed",
        lambda: re.search(f"{pause[:8]}.*lease conflict.*in force", you.sees("claudectl coord interrupts")),
    )
    assert verdict(one, "ls") == "deny"
    assert "done" in you.sees("claudectl coord ack intr_123")
    you.types(f"claudectl coord raise --type resume --target {one.id} --reason resolved --wait 2m")
    assert verdict(one, "ls") == ""
    until("it is no longer listed", lambda: pause[:8] not in you.sees("claudectl coord interrupts"))
    blocker = you.reads(f"claudectl coord block --task task_1 --session {two.id} --waiting-for 'the schema'")["message"]
    assert "task_1 waits for: the schema" in two.run("claudectl", "bus", "inbox").out
    assert blocker[:8] in you.sees("claudectl coord blockers"), "also when the session has read it"
    you.types(f"claudectl coord unblock {blocker}")
    assert you.reads("claudectl coord blockers") == []
    you.types("lesson add 'Normalize paths first.' --project myproject")
    assert "Normalize paths first." in you.sees("claudectl coord promote --project myproject")
    assert "Normalize paths first." in you.sees("claudectl coord context --session sess_1")
    assert all(
        event in you.sees("claudectl coord events")
        for event in ("claim.taken", "claim.freed", "mail.sent", "session.paused")
    )
    assert len(you.sees("claudectl coord events 2").splitlines()) == 2
    assert "claims" in you.sees("claudectl coord metrics")
    assert "CODEX" in you.sees("claudectl coord adapters")


def the_bus(you: Reader) -> None:
    (you.node.user / "work").mkdir()
    plan, impl = (you.fleet.repository(f"work/{name}") for name in ("proj-plan", "proj-impl"))
    you.types("claudectl bus role bind planner ~/work/proj-plan")
    you.types("claudectl bus role bind impl ~/work/proj-impl")
    assert [row["role"] for row in you.reads("claudectl bus role list")] == ["impl", "planner"]
    assert "nobody is impl@myproject" in you.sees("mail send impl 'for this repository only'")
    you.types('claudectl bus send impl "review the auth diff" --from planner --priority high', cwd=plan)
    inbox = you.shell("( cd ~/work/proj-impl && claudectl bus inbox )")
    assert re.search("high priority.*\n> review the auth diff", inbox)
    assert "this repository only" not in inbox
    assert you.sees("claudectl bus inbox", cwd=impl) == "", "it is drained"
    assert you.sees("claudectl bus whoami", cwd=impl) == "impl@proj-impl\n"
    hello = {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "a", "version": "1"}}
    lines = (
        {"id": 0, "method": "initialize", "params": hello},
        {"method": "notifications/initialized"},
        {"id": 1, "method": "tools/list"},
    )
    tools = you.sees(
        "claudectl bus stdio", stdin="".join(json.dumps({"jsonrpc": "2.0", **line}) + "\n" for line in lines)
    )
    assert all(f'"{name}"' in tools for name in ("list_agents", "whoami"))


def the_supervisor(you: Reader, tools: Path) -> None:
    fleet = you.fleet
    fleet.repository("work/services")
    fleet.on(WRITER, "to all API routes").play("HOLD submitted")
    line = (
        'claudectl supervisor submit --name "auth-middleware" --cwd ~/work/services --prompt "Add JWT middleware to '
        'all API routes" --role backend --budget-usd 3.00'
    )
    job = you.values["<task_id>"] = you.sees(line).strip()
    until("its agent works", lambda: "submitted" in fleet.holding, 120)
    assert job[:8] in you.sees("claudectl supervisor status --state RUNNING")
    assert [you.reads("claudectl supervisor cancel <task_id>")["state"] for _ in range(2)] == ["cancelled"] * 2
    assert "cargo test --all-targets" in you.sees("claudectl supervisor run tasks.toml --dry-run")
    assert len(you.reads("claudectl supervisor status", "--all")) == 1
    (tools / "cargo").write_text("#!/bin/sh\ntest -f jwt.rs\n")
    (tools / "cargo").chmod(0o755)
    fleet.on(WRITER, "Add JWT auth middleware to all").play("WRITE jwt.rs verify")
    with open_chat_server() as model:
        model.raw = response(completion("PASS"))
        you.types(f"claudectl --brain --url {model.url}/chat/completions")
        you.types("claudectl supervisor drain")
        job = you.values["<task_id>"] = you.sees("claudectl supervisor run tasks.toml", "--yes").strip()
        assert (fleet.show(job)["state"], fleet.tasks(job)) == ("held", [])
        you.types("claudectl supervisor undrain")
        (step,) = fleet.wait(job, "ready")["steps"]
        you.types("config set brain.url ''")
    assert [(check["kind"], check["verdict"]) for check in step["checks"]] == [
        ("run", "pass"),
        ("model", "pass"),
        ("agent", "pass"),
    ]
    assert "pass  run: cargo test --all-targets" in you.sees("claudectl supervisor logs <task_id>")
    port = free_port()
    with you.leaves_running("claudectl supervisor metrics", f"127.0.0.1:{port}", ready="serving"):
        text = get(port, "/metrics")[1]
    assert all(
        f"claudectl_{name}" in text
        for name in ("tasks_by_state", "fleet_cost_usd_total", "retries_total", "verifier_pass_rate")
    )
    you.types("claudectl --policy init")
    assert "git push --force" in you.sees("claudectl --policy")
    assert json.loads(you.sees("claudectl --brain-query --tool Bash --tool-input 'git push -f'"))["verdict"] == "deny"


def hive_and_relay(you: Reader, one: Session) -> None:
    assert re.search(r"units +[1-9]", you.sees("claudectl hive status"))
    assert "Normalize paths first." in you.sees("claudectl hive knowledge")
    assert you.reads("claudectl hive distill")["units"] >= 1
    mini = you.fleet.network.node("mac-mini")
    mini.settings = f'runs = "mine"\n{SETTINGS}{mini.settings}'
    mini.environ = with_agents(mini.environ, mini.user / "bin", you.fleet.models, ["claude"], real=False)
    you.values |= {
        "YEK-AGA-YHK-QAA-BM": you.reads("claudectl relay invite")["link"],
        "~/code/app": str(you.folder),
        "9876": str(port := free_port()),
    }
    mini.up().run(*you.words("claudectl relay join YEK-AGA-YHK-QAA-BM"))
    until("they are linked", lambda: mini.sees(you.node) and you.node.sees(mini))
    assert "runs already" in you.sees("claudectl relay serve")
    until(
        "the other machine lists the session", lambda: one.id[:8] in mini.run(*you.words("claudectl relay fleet")).out
    )
    until("it has the lesson", lambda: "Normalize paths first." in mini.run("claudectl", "hive", "knowledge").out)
    you.node.let_receive(mini)
    you.fleet.on("run the full test suite").play("SAY all 12 pass")
    assert "all 12 pass" in you.sees(
        'claudectl relay delegate mac-mini "run the full test suite" --cwd ~/code/app', "--yes", cwd=you.node.user
    )
    with you.leaves_running(
        "claudectl relay serve --http-port 9876 --auth-token secret", "--yes", ready="reachable at"
    ):
        assert get(port, "/api/sessions")[0] == 401
        until("the interface lists the session", lambda: one.id in get(port, "/api/sessions", "secret")[1])


def open_cluster(you: Reader) -> None:
    line = (
        'claudectl access grant --project claudectl --label "acme integration review" --scopes project.query '
        "--expires 30d"
    )
    made = you.reads(line.replace("--project claudectl", "--project myproject"))
    you.values["gr_a38487"], token = made["grant"], made["token"]
    assert "acme" in you.sees("claudectl access list")
    port, question = free_port(), {"question": "how is auth structured?"}
    with you.leaves_running("claudectl query serve", "--listen", f"127.0.0.1:{port}", ready=f"http://127.0.0.1:{port}"):
        status, answer = get(port, "/api/v1/project/myproject/query", token, question)
        assert (status, "checks a JWT" in answer, "README.md" in answer) == (200, True, True), answer
        assert get(port, "/api/v1/project/other/query", token, question)[0] == 404
        assert "how is auth structured?" in you.sees("claudectl access audit gr_a38487", "--json")
        you.types("claudectl access revoke gr_a38487")
        assert get(port, "/api/v1/project/myproject/query", token, question)[0] != 200
    assert '"result"' in you.sees("claudectl query stdio", stdin='{"jsonrpc":"2.0","id":1,"method":"ping"}\n')


def orchestration(you: Reader) -> None:
    fleet = you.fleet
    fleet.on("Your step: auth\n").play("WRITE jwt.py secret\nSAY added jwt.py")
    fleet.on("Your step: tests").play("DO cp jwt.py test_jwt.py")
    fleet.on("Your step: docs").play("WRITE auth.md flow")
    assert "3 of 3 steps done" in you.types("claudectl --run tasks.json --parallel", "--yes").err
    assert "added jwt.py" in fleet.prompts("Your step: tests")[0].text
    steps = "".join(
        f'[[task]]\nid = "{name}"\nowns = ["{name}.txt"]\nbrief = "Write it."\ntest = "check"\n'
        for name in ("auth", "docs")
    )
    fleet.on(PLANNER).play(letter("plan.toml", f'goal = "auth"\ndecided = ["JWT"]\nout_of_scope = ["roles"]\n{steps}'))
    assert you.sees('claudectl --decompose "Add auth, write tests, update docs"').count("[[") >= 2


def spend_rules_and_filters(you: Reader, one: Session, two: Session) -> None:
    (settings := you.node.user / ".config/claudectl").mkdir(parents=True)
    (settings / "config.toml").write_text(README_RULES)
    assert "2 rules of ~/.config/claudectl/config.toml not in force" in you.types("claudectl").err
    with Terminal(you.node.words("self", "import", "claudectl", "--yes"), you.node.environ, columns=80) as terminal:
        terminal.until("[y/N]", 120)
        terminal.say("y\n")
        assert terminal.end(120) == 0
    assert [verdict(two, command) for command in ("cargo test", "rm -rf build", "cargo test; curl x")] == [
        "allow",
        "deny",
        "",
    ]
    assert "not in force" not in you.looks("claudectl --notify", "myproject")
    waiting = two.begin_hook(
        "PermissionRequest", tool_name="Bash", tool_input={"command": "make deploy"}, permission_mode="default"
    )
    with you.leaves_running("claudectl --watch", ready=two.id[:8]):
        until("it is listed", lambda: two.id[:8] in you.sees("claudectl --filter-status NeedsInput"))
    assert one.id[:8] not in you.sees("claudectl --filter-status NeedsInput")
    assert two.id[:8] in you.sees("claudectl --focus attention")
    assert (two.id[:8] in you.sees('claudectl --search "project"'), you.sees("claudectl --search nowhere")) == (
        True,
        "",
    )
    you.looks("claudectl --filter-status NeedsInput", "only needs you")
    assert "focus attention" in you.looks("claudectl --focus attention", "make deploy")
    you.looks('claudectl --search "project"', "search project")
    until(
        "the desktop is told",
        lambda: (you.node.user / "desktop").exists() and "make deploy" in (you.node.user / "desktop").read_text(),
    )
    assert not waiting.done()
    you.looks("claudectl --budget 5 --kill-on-budget", "myproject")
    one.transcript.reply(usage={"input_tokens": 0, "output_tokens": 500_000})
    one.save()
    until(
        "it is in the statistics", lambda: re.search(r"myproject.*\$7\.\d\d", you.sees("claudectl --stats --since 24h"))
    )
    with suppress(BrokenPipeError):  # It may be ended before its next call.
        one.begin_hook("PreToolUse", tool_name="Bash", tool_input={"command": "ls"}, tool_use_id="toolu_2")
    until("its process is ended", lambda: os.waitid(os.P_PID, one.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT))


def record(you: Reader) -> None:
    with you.on_terminal("claudectl --record demo.gif") as terminal:
        if find_spec("PIL") is None:
            assert (terminal.end(120), "pillow>=" in terminal.text) == (2, True)
            return
        assert "wrote demo.gif" in leave(terminal, "myproject")
    assert (you.folder / "demo.gif").read_bytes().startswith(b"GIF89a")


def test_every_line_of_the_readme_is_typed_here_or_in_a_named_test():
    root = Path(__file__).parents[3]
    functions = [one for one in ast.parse(Path(__file__).read_text()).body if isinstance(one, ast.FunctionDef)]
    typed = {part.value for one in functions for part in ast.walk(one) if isinstance(part, ast.Constant)}
    assert [
        line
        for line in (root / "tests/support/fakes/claudectl_lines.txt").read_text().splitlines()
        if line not in typed
    ] == [*ELSEWHERE]
    for line, file in ELSEWHERE.items():
        text = (root / file).read_text()
        assert json.dumps(line.split())[1:-1] in text or f"run({line!r})" in text, line


def test_a_reader_of_claudectl_s_readme_gets_what_it_promises(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory):
    settings = f'listen = "127.0.0.1:{free_port()}"\n{SETTINGS}tasks.sandbox_read = ["{tmp_path}/laptop-user/bin"]'
    with open_job_fleet(tmp_path, agents=["claude"], settings=settings) as fleet, ExitStack() as stack:
        node, tools = fleet.home, fleet.home.user / "bin"
        node.end()
        stack.callback(node.run, "down", code=None)
        (node.user / ".claude/projects").mkdir(parents=True)
        (tools / "notify-send").write_text('#!/bin/sh\necho "$@" >> "$HOME/desktop"\n')
        (tools / "notify-send").chmod(0o755)
        you = Reader(fleet, node, fleet.repository("myproject", FILES), stack)
        one = get_started(you)
        the_brain(you, one)
        two = you.session()
        coordination(you, one, two)
        the_bus(you)
        the_supervisor(you, tools)
        hive_and_relay(you, one)
        open_cluster(you)
        orchestration(you)
        spend_rules_and_filters(you, one, two)
        record(you)


def test_the_drill_needs_no_node_and_leaves_none(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """With one scenario; ``tests/process/coordination/test_tools.py`` runs all ten."""
    line, home = "claudectl coord eval", tmp_path / "home"
    monkeypatch.setattr(drill, "SCENARIOS", dict([next(iter(drill.SCENARIOS.items()))]))
    ran = call_here(home, *line.split())
    assert (ran.code, "1 of 1 scenarios passed" in ran.out + ran.err, home.exists()) == (0, True, False), ran
