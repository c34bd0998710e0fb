"""``doctor --drill``: tries roles, mail and claims with a real node in a temporary home, and scripted sessions.

Each of the ten scenarios has sessions and a repository of its own, so that none depends on another.
"""

from __future__ import annotations

import itertools
import json
import shutil
import tempfile
import time
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any

from mesh.base.errors import OurFault
from node.base.agents.all_records import FOLDER_VARIABLES
from node.base.system.packages import install_advice
from node.cli.commands.demo.agent import ScriptedAgent
from node.cli.commands.demo.environment import DemoEnvironment, StepFailed, base_environ, interruptible, wait_for
from node.cli.console import Console, shown

_OF_THE_USER = (*FOLDER_VARIABLES, "XDG_")
"""Starts of the variables that would lead the node to the user's sessions."""

MACHINE = "drill"


def run_drill(console: Console) -> int:
    """Run all scenarios, also after one has failed; returns the exit code."""
    if shutil.which("git") is None:
        raise OurFault("git is not installed", hint=install_advice("git"))
    rows = []
    with interruptible(), tempfile.TemporaryDirectory(prefix="hivemesh-drill-", ignore_cleanup_errors=True) as name:
        folder = Path(name).resolve()
        environ = {key: value for key, value in base_environ(folder).items() if not key.startswith(_OF_THE_USER)}
        environment = DemoEnvironment(folder, environ | {"HOME": str(folder / "user")})
        try:
            stage = Stage(environment)
            for title, scenario in SCENARIOS.items():
                began_s, found = time.monotonic(), ""
                try:
                    scenario(stage)
                except StepFailed as failure:
                    found = failure.message
                rows.append(
                    {
                        "scenario": title,
                        "state": "fail" if found else "ok",
                        "found": found,
                        "seconds": round(time.monotonic() - began_s, 2),
                    }
                )
                if not console.as_json:
                    console.text(f"fail  {title}: {shown(found)}" if found else f"ok    {title}", indent=6)
                    console.flush()
        finally:
            environment.end()
    passed = sum(row["state"] == "ok" for row in rows)
    if console.as_json:
        console.json(rows)
    console.note(f"{passed} of {len(rows)} scenarios passed; the temporary home is deleted")
    return 0 if passed == len(rows) else 1


class Stage:
    """The node of the drill, which runs from here on, and its sessions.

    Attributes:
        repository: The work tree of the latest sessions.
    """

    def __init__(self, environment: DemoEnvironment) -> None:
        self.environment = environment
        self.repository = Path()
        self._numbers = itertools.count(1)
        (environment.folder / "user").mkdir()
        environment.start_node(MACHINE)

    def person(self, *words: str) -> Any:
        """Run a command as the user."""
        return self.environment.call(MACHINE, *words, cwd=self.repository)

    def sessions(self, count: int) -> list[ScriptedAgent]:
        """Start sessions in a new repository, each in a turn."""
        self.repository = self.environment.folder / f"shop{next(self._numbers)}"
        self.repository.mkdir()
        (self.repository / "a.py").write_text(f"# {self.repository.name}\n")
        for words in (("init", "-q"), ("add", "-A"), ("commit", "-qm", "start")):
            self.environment.git(self.repository, *words)
        agents = [ScriptedAgent(self.environment, MACHINE, self.repository, str(uuid.uuid4())) for _ in range(count)]
        for agent in agents:
            self._introduce(agent)
        return agents

    def _introduce(self, agent: ScriptedAgent) -> None:
        def is_known() -> bool:
            agent.report("UserPromptSubmit", prompt="go on")
            return bool(agent.use("whoami").get("session") == agent.session)

        agent.report("SessionStart", source="startup")
        wait_for("the node knows the calling session", is_known)

    def edit(self, agent: ScriptedAgent, name: str) -> dict[str, Any]:
        """Tell the hook of an edit, and return its reply."""
        return agent.report(
            "PreToolUse", tool_name="Write", tool_input={"file_path": str(self.repository / name), "content": ""}
        )

    def verdict(self, agent: ScriptedAgent, name: str) -> str:
        """Return the hook's verdict on an edit; empty if it lets the edit pass."""
        return str(self.edit(agent, name).get("permissionDecision", ""))


def _expect(is_true: object, fault: str) -> None:
    if not is_true:
        raise StepFailed(fault)


def _use(agent: ScriptedAgent, tool: str, **arguments: object) -> Any:
    found = agent.use(tool, **arguments)
    _expect("error" not in found, f"the tool {tool} failed: {found.get('error', {}).get('message')}")
    return found


def _has_mail(agent: ScriptedAgent, text: str) -> bool:
    return text in json.dumps(_use(agent, "read_inbox", peek=True))


def _roles(stage: Stage) -> None:
    planner, impl = stage.sessions(2)
    for agent, role in ((planner, "planner"), (impl, "impl")):
        stage.person("mail", "role", "bind", role, "--session", agent.session)
    _use(planner, "publish", to="impl", text="for impl only")
    wait_for("impl has its mail", lambda: _has_mail(impl, "for impl only"))
    _expect(not _has_mail(planner, "for impl only"), "the planner reads the mail of impl")


def _delivery(stage: Stage) -> None:
    sender, reader = stage.sessions(2)
    forged = {"from": "person"}
    sent = _use(sender, "publish", to=reader.session, text="review the diff", when="now", **forged)
    _expect(sent["from"]["session"] == sender.session, "a session could name another sender")
    call = {"tool_name": "Bash", "tool_input": {"command": "ls"}}
    wait_for(
        "the hook gives the mail to the model",
        lambda: "review the diff" in reader.report("PostToolUse", **call).get("additionalContext", ""),
    )


def _crash(stage: Stage) -> None:
    (reader,) = stage.sessions(1)
    _expect(
        stage.person("mail", "send", "late", "kept for you")["state"] == "waiting",
        "mail to a role that nobody has does not wait",
    )
    stage.environment.kill_node(MACHINE)
    stage.environment.start_node(MACHINE)
    wait_for(
        "the node knows the session again",
        lambda: stage.edit(reader, "b.py") is not None and "error" not in reader.use("whoami"),
    )
    stage.person("mail", "role", "bind", "late", "--session", reader.session)
    wait_for("the mail reaches its role", lambda: _has_mail(reader, "kept for you"))


def _work(stage: Stage) -> None:
    sender, worker = stage.sessions(2)
    message = _use(sender, "publish", to=worker.session, text="fix the build", kind="task")["message"]
    wait_for("the task arrives", lambda: _has_mail(worker, message))
    _expect(_use(worker, "take", message=message)["state"] == "taken", "the task is not taken")
    _use(worker, "ack", message=message, result="it builds")
    wait_for("the sender gets the result", lambda: _has_mail(sender, "it builds"))


def _handoff(stage: Stage) -> None:
    sender, reader = stage.sessions(2)
    (stage.repository / "a.py").write_text("half = 1\n")
    message = _use(
        sender, "publish", to=reader.session, text="goal: finish a.py\nnext: the other half", kind="handoff"
    )["message"]
    wait_for("the hand-over arrives", lambda: _has_mail(reader, "the other half"))
    _use(reader, "take", message=message)
    _expect("error" in reader.use("take", message=message), "the hand-over was accepted twice")


def _pause(stage: Stage) -> None:
    target, other = stage.sessions(2)
    stage.person("mail", "send", target.session, "wait", "--kind", "pause")
    wait_for("the paused session's call is denied", lambda: stage.verdict(target, "a.py") == "deny")
    other.use("publish", to=target.session, text="go on", kind="resume")
    _expect(stage.verdict(target, "a.py") == "deny", "an agent ended the user's pause")
    stage.person("mail", "send", target.session, "go on", "--kind", "resume")
    wait_for("the session goes on", lambda: not stage.verdict(target, "a.py"))


def _conflict(stage: Stage) -> list[ScriptedAgent]:
    first, second = stage.sessions(2)
    _expect(not stage.verdict(first, "a.py"), "the first edit does not pass")
    wait_for(
        "the first edit claims the file",
        lambda: any(one["session"] == first.session for one in stage.person("claim", "list")),
    )
    _expect(stage.verdict(second, "a.py") == "ask", "the second session's edit passes unasked")
    _expect(not stage.verdict(second, "b.py"), "the edit of another file does not pass")
    return [first, second]


def _death(stage: Stage) -> None:
    first, second = _conflict(stage)
    first.kill()
    wait_for("the dead session's claim ends", lambda: not stage.verdict(second, "a.py"))


def _exclusive(stage: Stage) -> None:
    first, second = stage.sessions(2)
    claim = {"paths": ["migrations"], "mode": "exclusive", "minutes": 5}
    token = _use(first, "claim_paths", **claim)["token"]
    _expect("error" in second.use("claim_paths", **claim), "two sessions hold one exclusive claim")
    _expect(stage.verdict(second, "migrations/1.sql"), "the other session's edit passes unasked")
    _use(first, "claim_paths", paths=["migrations"], free=True)
    _expect(_use(second, "claim_paths", **claim)["token"] > token, "the next holder's token is not higher")


def _journal(stage: Stage) -> None:
    (agent,) = stage.sessions(1)
    sent = [
        stage.person("mail", "send", agent.session, "once", "--kind", "nudge", "--dedupe", "drill")["message"]
        for _ in range(2)
    ]
    _expect(sent[0] == sent[1], "an interrupt with the same key was sent twice")
    wait_for("the interrupt arrives", lambda: _has_mail(agent, sent[0]))
    _use(agent, "ack", message=sent[0])

    def is_recorded() -> bool:
        rows = map(json.loads, stage.environment.run(MACHINE, "self", "events").stdout.splitlines())
        return {"mail.sent", "mail.arrived", "mail.done"} <= {
            row.get("event") for row in rows if row.get("message") == sent[0]
        }

    wait_for("the journal has its steps", is_recorded)


SCENARIOS: dict[str, Callable[[Stage], object]] = {
    "two sessions in one folder read only their own mail": _roles,
    "mail comes with the next tool call, and names its true sender": _delivery,
    "a task is taken, and its result returns": _work,
    "a hand-over is accepted once": _handoff,
    "a pause stops the next call, and only its sender ends it": _pause,
    "a repeated interrupt is sent once, and each step is in the journal": _journal,
    "a second session's edit of the same file asks": _conflict,
    "the claims of a killed session end": _death,
    "an exclusive claim has one holder, and its tokens rise": _exclusive,
    "mail waits for its role and survives a crash of the node": _crash,
}
