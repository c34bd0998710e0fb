"""Marked text in two repositories of one name, and in two logins, arrives only where it belongs."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from node.cli.client import NodeError
from tests.features.fleet import open_fleet
from tests.features.sessions.test_projects import make, questions
from tests.process.coordination import Fleet, Session, operate
from tests.process.lessons import hook
from tests.process.nodes import Node, git, until
from tests.process.notes import Clone, share_notes
from tests.support.fakes.agents import Agents, needs, open_agents
from tests.support.fakes.models import models

pytestmark = needs("claude")
SIDES = ("client", "public")
"""Each has a repository named ``api``."""


def marks(found: object) -> set[str]:
    return set(re.findall(r"zz(client|public|work|home|shell)zz", str(found)))


def test_each_mark_is_only_where_it_belongs(tmp_path: Path):
    with open_fleet(tmp_path, 2) as fleet:
        laptop, mini = fleet.nodes
        folders = {side: make(laptop, f"{side}/api", f"zz{side}zz") for side in SIDES}
        for side, folder in folders.items():
            git(laptop, folder, "remote", "add", "origin", f"https://example.com/{side}/api")
            laptop.run("lesson", "add", f"Remember zz{side}zz.", "--project", "api", cwd=folder)
        laptop.run("share", "index", "build", cwd=folders["client"])

        sessions = check_sessions(fleet, folders)
        check_mail_and_history(fleet, sessions)
        check_colleague(laptop, folders["public"])
        check_carried_files(laptop, mini, folders)
        check_jobs(laptop, sessions)
        check_memory(laptop, mini, folders)
        with open_agents(mini) as agents:
            check_providers(laptop, mini, agents, folders)


def check_sessions(fleet: Fleet, folders: dict[str, Path]) -> dict[str, Session]:
    laptop, mini = fleet.nodes
    sessions = {side: fleet.session(laptop, folder) for side, folder in folders.items()}
    for side, session in sessions.items():
        session.prompt(f"feed the walrus zz{side}zz")
    until("mini has the lessons", lambda: len(operate(mini, "hive.lessons")) == 2)
    lessons = [row["lesson"] for row in operate(mini, "hive.lessons")]
    mini.run("lesson", "accept", *lessons, "--yes")
    for (side, session), other in zip(sessions.items(), reversed(sessions.values()), strict=True):
        git(mini, mini.user, "clone", "-q", str(session.folder), f"{side}/api")
        laptop.run("lesson", "export", "--claude", "--yes", cwd=session.folder)
        found = {
            "start": until("it is told", lambda folder=session.folder: hook(laptop, folder, agent="codex")),
            "start in a clone": until("it is told", lambda side=side: hook(mini, mini.user / side / "api")),
            "export": (session.folder / "CLAUDE.md").read_text(),
            "lessons": session.call("hive.lessons"),
            "each lesson": [session.begin_call("lesson.show", lesson=one).result() for one in lessons],
            "curriculum": session.call("lesson.list.prompt", cwd=str(other.folder)),
            "search": session.call("session.search", text="walrus"),
            "sessions": [
                session.call("fleet"),
                *(session.begin_call("session.show", session=one.id).result() for one in (session, other)),
            ],
        }
        assert {name: marks(text) for name, text in found.items()} == {name: {side} for name in found}
        (session.folder / "CLAUDE.md").unlink()
        quotes = session.begin_call("share.index.ask", project="api", question="secret word", limit=5, node="laptop")
        assert marks(quotes.result()) == {side} & {"client"}
    return sessions


def check_mail_and_history(fleet: Fleet, sessions: dict[str, Session]) -> None:
    laptop = fleet.nodes[0]
    laptop.run("rule", "add", 'ask command="deploy *"')
    for side, session in sessions.items():
        session.call("mail.role.bind", role="tester")
        call = {"tool_name": "Bash", "tool_input": {"command": f"deploy zz{side}zz"}, "permission_mode": "dontAsk"}
        session.hook("PreToolUse", **call)
    sent = [
        fleet.session(laptop, session.folder).call("mail.send", to="tester", text=f"Test zz{side}zz.")["message"]
        for side, session in sessions.items()
    ]
    until("a person sees both", lambda: marks(operate(laptop, "inbox")) == set(SIDES))
    for side, session in sessions.items():
        found = {
            "mail": session.call("mail.read", peek=True),
            "each message": [session.begin_call("mail.show", message=one).result() for one in sent],
            "inbox": session.call("inbox"),
            "events": session.run("self", "events", "--since", "1h", "--json").out,
        }
        assert {name: marks(text) for name, text in found.items()} == {name: {side} for name in found}
        assert "two repositories are named api" in session.run("rule", "log", code=5).err


def check_jobs(laptop: Node, sessions: dict[str, Session]) -> None:
    """Jobs that shallow clones give to ``mini``, which carries the client's file."""
    jobs = {}
    for side in SIDES:
        plan = laptop.user / f"zz{side}zz.toml"
        plan.write_text('[[task]]\nname = "one"\non = "mini"\nrun = "cat .env > found; echo end >> found"\n')
        tree = laptop.user / f"shallow/{side}/api"
        jobs[side] = job = laptop.ask("job", "start", "--file", str(plan), "--on", "mini", "--detach", cwd=tree)["job"]
        until("it is ready", lambda job=job: operate(laptop, "job.show", job=job)["state"] == "ready")
        assert ("+zzclientzz" in laptop.run("diff", job, cwd=tree).out) == (side == "client")
    for side, session in sessions.items():
        shown = [session.begin_call("job.show", job=job).result() for job in jobs.values()]
        assert marks(session.call("job.list")) == marks(shown) == {side}


def check_memory(laptop: Node, mini: Node, folders: dict[str, Path]) -> None:
    share_notes(laptop, mini)
    share_notes(mini, laptop)
    copies = {}
    for side, folder in folders.items():
        origin = f"https://example.com/{side}/api"
        here, copies[side] = (Clone(node, folder, f"noted/{side}/api", origin) for node in (laptop, mini))
        here.write(**{side: f"zz{side}zz\n"})
        here.look()
    for side, there in copies.items():
        there.wait_for(**{side: f"zz{side}zz\n"})


def check_colleague(laptop: Node, public: Path) -> None:
    laptop.network.pair(laptop, desk := laptop.network.node("desk").up(), "--for", "ben")
    laptop.run("share", "add", "api", "--with", "ben", "--see", "detail", cwd=public)
    assert marks(operate(laptop, "lesson.share.list")["people"]) == {"public"}
    assert marks(until("Ben has lessons", lambda: operate(desk, "hive.lessons"))) == {"public"}
    with pytest.raises(NodeError, match="shares no index"):
        operate(desk, "share.index.ask", project="api", question="secret word", limit=5, node="laptop")
    assert "client" not in marks(until("Ben sees a session", lambda: operate(desk, "fleet", all=True)))
    desk.end()


def check_carried_files(laptop: Node, mini: Node, folders: dict[str, Path]) -> None:
    (mini.home / "carry/api").mkdir(parents=True)
    (mini.home / "carry/api/.env").write_text("zzclientzz\n")
    mini.run("config", "set", "tasks.carry", ".env")
    # A node that has just started knows neither repository, and would take the first that comes for the only one.
    until("mini knows both repositories", lambda: len(questions(mini, "api")) == 2)
    command = ("run", "--warm", "mini", "--", "cat", ".env")
    refused = laptop.run(*command, cwd=folders["client"], code=1)
    assert len(questions(mini, "api")) == 2
    (fix,) = re.findall(r"rule assign \w+ --project api --carry", " ".join(refused.err.split()))
    mini.run(*fix.split())
    assert questions(mini, "api") == []
    for side, folder in folders.items():
        git(laptop, laptop.user, "clone", "-q", "--depth=1", f"file://{folder}", f"shallow/{side}/api")
        for tree in (folder, laptop.user / f"shallow/{side}/api"):
            assert marks(laptop.run(*command, cwd=tree, code=None).out) == {side} & {"client"}


def check_providers(laptop: Node, mini: Node, agents: Agents, folders: dict[str, Path]) -> None:
    """The client's sessions use the login ``work``. One shell sends the default login to a third provider."""
    with models() as work, models() as third:
        (login := mini.user / ".claude-work").mkdir()
        variables = {"ANTHROPIC_BASE_URL": f"http://{work.address}", "ANTHROPIC_API_KEY": "key-of-work"}
        (login / "settings.json").write_text(json.dumps({"env": variables}))
        mini.run("config", "set", "sessions.claude_dir", f"{mini.user}/.claude,{login}")
        mini.end()
        mini.environ |= agents.environ
        mini.up("--runs", "mine", listen=mini.facts["listen"][0]).run("init", "--yes")
        usual = agents.environ
        for mark, side, more in (
            ("work", "client", {"CLAUDE_CONFIG_DIR": str(login)}),
            ("home", "public", {}),
            ("shell", "public", {"ANTHROPIC_BASE_URL": f"http://{third.address}"}),
        ):
            agents.environ, folder = usual | more, mini.user / side / "api"
            (folder / "deploy.sh").write_text("echo 'error: no region' >&2; exit 1\n")
            for _ in range(2 if side == "client" else 1):
                assert not agents.headless("claude", folder, f"DO sh deploy.sh zz{mark}zz", "--allowedTools=Bash").code
        third.seen.clear()
        operate(mini, "config.set", key="hive.read_sessions", value="on")
        operate(mini, "hive.learn")
        until("both are asked", lambda: all(one.heard("Below are cases") for one in (work, agents.models)), 120)
        assert operate(mini, "lesson.status")["sessions_without_model"] == 1
        assert (marks(work.seen), marks(agents.models.seen), third.seen) == ({"work", "client"}, {"home", "public"}, [])

        agents.models.seen.clear()
        laptop.run("delegate", "mini", "--agent", "claude", "SAY hello", cwd=folders["public"])
        assert marks(agents.models.seen) == {"public"}

        agents.models.seen.clear()
        git(laptop, laptop.user / "shallow/public/api", "remote", "set-url", "origin", "https://example.com/public/api")
        agents.models.scripts["Say hi."] = "HOLD job"  # A job that has finished cannot be cancelled.
        (plan := laptop.user / "plan.toml").write_text('[[task]]\nname = "one"\nagent = "claude"\nprompt = "Say hi."\n')
        job = laptop.ask(
            "job", "start", "--file", str(plan), "--on", "mini", "--detach", cwd=laptop.user / "shallow/public/api"
        )
        until("its agent has begun", lambda: agents.models.heard("Say hi."))
        laptop.run("job", "cancel", job["job"], "--yes")
        assert marks(agents.models.seen) == {"public"}
