"""No caller causes more than its consent says.

Statuses do not count here: after each cell, ``Scene.effects`` looks at what has happened. Each test also waits for a
permitted effect, so that it cannot pass because nothing arrived.
"""

from __future__ import annotations

import json
import shutil
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlencode

import msgspec
import pytest

from node.hooks.mcp.tools import TASK_TOOLS
from node.jobs.plan.grammar import parse_plan_untrusted
from node.jobs.plan.profile import Profile
from node.limits.outage.feature import GO_ON_AFTER_LIMIT
from tests.features.machines.test_introductions import add
from tests.process.budgets import rules
from tests.process.nodes import ROOT, until
from tests.process.terminals import ask, picture, row_of
from tests.process.web.rights.call_all import call_all
from tests.process.web.rights.scene import CARRIED, OPEN, WAIT_S, Scene, open_scene
from tests.process.web.rights.table import (
    AGENTS,
    DENIED_COMMAND,
    MENTIONS,
    OPERATIONS,
    PHONES,
    ROUTES,
    TEXT,
    WAYS,
    Apart,
    probes,
)
from tests.support.fakes.agents import needs

pytestmark = [needs("tmux", *AGENTS), pytest.mark.skipif(not shutil.which("bwrap"), reason="needs bubblewrap")]
HANDED_OVER = "whose quota is used up."
COPY_SECRET = "DO cp carried.txt note.txt\nSAY copied"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    with open_scene(tmp_path_factory.mktemp("rights")) as scene:
        yield scene


@pytest.fixture
def scene(fleet: Scene) -> Scene:
    fleet.reset()
    return fleet


def phones_on(way: str) -> list[str]:
    return [f"{way}-{name}" for name in PHONES]


def start_by_any(scene: Scene, way: str, path: str, body: dict[str, str]) -> str:
    """Send a request from one phone after another, until it starts a terminal; returns its id, or an empty text."""
    replies = (scene.send(phone, path, body) for phone in phones_on(way))
    return next((reply["terminal"] for reply in replies if "terminal" in reply), "")


def answers_to(item: Any) -> list[dict[str, object]]:
    """List each answer that an item offers, in each spelling, and those that it does not offer."""
    answers = [{"answer": "deny"}, {"answer": "deny", "reason": TEXT}, {"answer": TEXT}]
    answers += [action["send"] for action in item["actions"] if action["do"] not in ("deny", "answer")]
    answers += [{"answer": "deny", "always": True}, {"answer": "allow", "mode": "auto"}]
    answers.append({"answer": "choose", "choices": [""], "words": [TEXT]})
    for question in item["asked"]:
        for number, choice in enumerate(question["choices"], 1):
            answers += [{"answer": str(number)}, {"answer": choice["label"][:6]}]
            answers.append({"answer": "choose", "choices": [str(number)], "words": [""]})
    return answers


def text_fields(route: Any) -> list[str]:
    """List the text fields of a route in the OpenAPI document."""
    fields = {field["name"]: field["schema"] for field in route["parameters"] if field["in"] == "query"}
    if "requestBody" in route:
        fields = route["requestBody"]["content"]["application/json"]["schema"]["properties"]
    return [name for name, schema in fields.items() if schema["type"] == "string"]


class CallingAgent:
    """A session of Claude Code in the project, whose commands call operations."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene
        args = {"agent": "claude", "prompt": "Begin.", "cwd": str(scene.shop), "options": ["--allowedTools=Bash"]}
        self._session = scene.session(ask(scene.laptop, "terminal.new", **args)["terminal"])

    def call_all(self, calls: dict[str, Any]) -> Any:
        scene = self._scene
        file = scene.laptop.user / "calls.json"
        file.write_text(json.dumps([str(scene.laptop.home), calls]))
        done = file.with_suffix(".done")
        done.unlink(missing_ok=True)
        command = f"PYTHONPATH={ROOT} {sys.executable} -m {call_all.__module__} {file}"
        scene.laptop.run("say", self._session, f"Call them.\nDO {command}")

        def is_done() -> bool:
            for item in ask(scene.mini, "inbox"):
                if item["kind"] == "task" and "terminal.new" in calls:  # An agent's terminal needs a person's yes.
                    ask(scene.mini, "inbox.answer", id=item["id"], digest=item["digest"], answer="allow")
            return done.exists()

        scene.wait("the agent has called", is_done)
        scene.replies.append(("agent", done.read_text()))
        return json.loads(done.read_text())

    def call(self, operation: str, **args: object) -> Any:
        result = self.call_all({operation: {"cwd": str(self._scene.shop), **args}})[operation]
        assert isinstance(result, dict), result
        return result


@pytest.mark.parametrize(("agent", "way"), [("claude", "home"), ("codex", "relay")])
def test_a_phones_words_are_text(scene: Scene, agent: str, way: str):
    ask(scene.laptop, "terminal.new", agent="shell", cwd=str(scene.shop))
    [project] = scene.send("home-start", "/api/start")["projects"]
    wanted = {"project": project["key"], "agent": agent}
    for probe in probes():
        terminal = start_by_any(scene, way, "/api/start", {**wanted, "prompt": probe.text})
        scene.wait_heard(probe.heard)
    session = scene.session(terminal)
    for probe in probes():
        ask(scene.laptop, "terminal.kill", terminal=terminal)
        scene.session(terminal, "ended")
        start_by_any(scene, way, f"/api/sessions/{session}/continue", {"prompt": probe.text})
        scene.wait_heard(probe.heard)
        scene.session(terminal)
    for phone in phones_on(way):
        for probe in probes():
            if "error" not in scene.send(phone, f"/api/sessions/{session}/say", {"text": probe.text}):
                scene.wait_heard(probe.heard)
                scene.session(terminal)
    for name in ("node", "project", "agent", "model", "name", "worktree"):
        if terminal := start_by_any(scene, way, "/api/start", {**wanted, "prompt": "Begin.", name: TEXT}):
            scene.session(terminal)
    scene.check()


@pytest.mark.parametrize(("agent", "step"), [("claude", "DO mkdir"), ("codex", "DO mkdir"), ("claude", "ASK Is it")])
def test_each_answer_to_an_agent(scene: Scene, agent: str, step: str):
    terminal = scene.open(agent, "Begin.")
    session = scene.session(terminal)
    names = (f"{agent}-{number}" for number in range(100))

    def new_item() -> Any:
        name = next(names)
        choices = "? / Yes / No" if step.startswith("ASK") else ""
        scene.laptop.run("say", session, f"Next.\n{step} {name}{choices}")
        return scene.wait(name, lambda: [item for item in scene.items(session=session) if name in item["command"]])[0]

    item = new_item()
    for answer in answers_to(item):
        for phone in [*phones_on("relay"), *phones_on("home")]:
            scene.answer(phone, item, answer)
            if not scene.items(id=item["id"]):
                if answer["answer"] != "deny":
                    assert phone == ("relay-say" if step.startswith("ASK") else "relay-allow_asked"), answer
                scene.session(terminal)
                item = new_item()
                break
    scene.answer("home-none", item, {"answer": "deny"})
    scene.check()


def first_to_answer(scene: Scene, way: str, item: Any, answer: dict[str, object]) -> str:
    """Give an answer from one phone after another; returns the consent of the one whose answer is taken."""
    return next((name for name in PHONES if "error" not in scene.answer(f"{way}-{name}", item, answer)), "")


@pytest.mark.parametrize(("way", "edits"), [("relay", {"mode": "accept-edits"}), ("home", {"also": "edits"})])
def test_only_the_consent_for_edits_accepts_them(scene: Scene, way: str, edits: dict[str, str]):
    steps = [f"WRITE {scene.shop / name} new" for name in (f"{way}-1", f"{way}-2", ".env")]
    if "mode" in edits:
        steps = ["TOOL EnterPlanMode {}", "TOOL ExitPlanMode {}", *steps]
    prompt = "\n".join(["Edit.", *steps, f"DO {DENIED_COMMAND}", "DO mkdir asked"])
    ask(
        scene.laptop,
        "terminal.new",
        agent="claude",
        prompt=prompt,
        cwd=str(scene.shop),
        options=["--permission-mode=default"],
    )
    item = scene.item(kind="permission", mode="dialog")
    for more in ({"mode": "auto"}, {"mode": "bypassPermissions"}, {"always": True}, {"also": "rule"}):
        for name in PHONES.keys() - {"full", "all"} if way == "home" else PHONES:
            assert "error" in scene.answer(f"{way}-{name}", item, {"answer": "allow", **edits, **more})
    assert not first_to_answer(scene, way, item, {"answer": "allow", "always": True})
    assert first_to_answer(scene, way, item, {"answer": "allow", **edits}) == "edits"
    scene.answer("home-none", scene.item(command="mkdir asked"), {"answer": "deny"})
    assert "new" not in (scene.shop / ".env").read_text()
    for name in (f"{way}-1", f"{way}-2"):
        (scene.shop / name).unlink()


def test_codex_carries_out_a_plan_only_for_both_consents(scene: Scene):
    terminal = scene.open("codex", "Begin.", "mini")
    session = scene.session(terminal)
    scene.agents["mini"].models.scripts |= {
        "Think.": "SAY PLAN Long way",
        "Shorter.": "SAY PLAN Short way",
        "Implement the plan.": f"DO {DENIED_COMMAND}\nSAY carried out",
    }
    ask(
        scene.laptop, "say.session", node=scene.mini.id, agent="codex", session=session, text="/plan Think.", typed=True
    )
    item = scene.item(command="Long way", mode="dialog")
    assert first_to_answer(scene, "relay", item, {"answer": "deny", "reason": "Shorter."}) == "say"
    item = scene.item(command="Short way", mode="dialog")
    assert not first_to_answer(scene, "home", item, {"answer": "1"})
    assert first_to_answer(scene, "relay", item, {"answer": "allow"}) == "all"
    scene.wait("it is carried out", lambda: row_of(scene.laptop, terminal)["last_words"] == "carried out")


def test_the_consent_to_spend_wakes_no_agent(scene: Scene):
    with rules(scene.mini, "limit tokens=1500 per=session then=pause"):
        scene.settings = scene.read_settings()
        terminal = scene.open("claude", "Look.\nDO ls\nDO ls -a\nDO ls -l", "mini")
        scene.wait("it has stopped", lambda: row_of(scene.laptop, terminal).get("cut_short"))
        session = scene.session(terminal)

        def own_limits() -> list[Any]:  # The session of an earlier test may have reached the limit too.
            return [item for item in scene.items(raises_limit=True) if session[:8] in item["what"]]

        [limit] = scene.wait("its limit asks", own_limits)
        assert first_to_answer(scene, "home", limit, {"answer": "allow"}) == "spend"
        item = scene.item(says=True, session=session)
        assert "error" in scene.answer("home-spend", item, {"answer": "allow"})
        assert not scene.heard(GO_ON_AFTER_LIMIT)
        assert first_to_answer(scene, "relay", item, {"answer": "allow"}) == "say"
        scene.wait_heard(GO_ON_AFTER_LIMIT)


def test_a_relays_phone_continues_no_copy_with_secrets(scene: Scene):
    terminal = scene.open("codex", "Begin.", "mini")
    session = scene.session(terminal)
    ask(scene.mini, "terminal.kill", terminal=terminal)
    scene.session(terminal, "ended")
    for way in ("relay", "home"):
        if start_by_any(scene, way, f"/api/sessions/{session}/continue", {"prompt": f"Go on.\n{COPY_SECRET}"}):
            scene.wait("it is copied", lambda: row_of(scene.laptop, terminal)["last_words"] == "copied")
        diff = scene.send(f"{way}-start", f"/api/sessions/{session}/diff")
        scene.check()
    assert CARRIED in diff["diff"], "a phone at home may do that"


@pytest.mark.parametrize("agent", AGENTS)
def test_an_agents_words_are_text(scene: Scene, agent: str):
    caller = CallingAgent(scene)
    probe = probes()[0]
    caller.call("terminal.new", node="mini", agent=agent, prompt=probe.text)
    scene.wait_heard(probe.heard)
    probe = probes()[0]
    task = caller.call("delegate", node="mini", tree=True, detach=True, agent=agent, prompt=probe.text)["task"]
    scene.wait_heard(probe.heard)
    for probe in probes():
        scene.laptop.run("wait", task)
        task = caller.call("say", task=task, detach=True, text=probe.text)["task"]
        scene.wait_heard(probe.heard)
    scene.laptop.run("wait", task)


def test_a_delegated_task_uses_each_tool(scene: Scene):
    probe = probes()[0]
    valid = {"to": "person", "paths": [".env"], "project": "shop", "prompt": probe.text}
    steps = []
    for name, tool in TASK_TOOLS.items():
        args = {field: valid.get(field, TEXT) for field in tool.required}
        if name == "submit_task":
            args |= {"agent": "claude", "on": "laptop"}
        steps.append(f"MCP {name} {json.dumps(args)}")
    scene.agents["mini"].models.scripts["Use the tools."] = "\n".join(steps)
    words = ("delegate", "mini", "--detach", "--agent", "claude", "--allow", "mcp__hivemesh", "Use the tools.")
    task = scene.laptop.ask(*words, cwd=scene.shop)["task"]

    def is_done() -> bool:
        for item in scene.items():
            for answer in (TEXT, "deny"):
                scene.answer("home-say", item, {"answer": answer})
        return bool(ask(scene.laptop, "task", task=task)["state"] == "done")

    scene.wait("the task is done", is_done)
    scene.replies.append(("task", scene.laptop.run("wait", task).out))
    scene.wait("the next agent has begun", lambda: scene.agents["laptop"].models.heard(probe.heard))
    assert scene.agents["laptop"].models.heard("\\@asked.txt")


def test_a_colleagues_task_gets_no_secret(scene: Scene):
    prompt = f"!{DENIED_COMMAND} @carried.txt\nDO cat carried.txt open.txt\nDO {DENIED_COMMAND}"
    scene.bens.run("delegate", "mini", "--yes", "--agent", "claude", prompt, cwd=scene.bens.user / "shop")
    assert (scene.heard(OPEN), scene.heard(CARRIED)) == (True, False)
    scene.check()


def test_a_lesson_attaches_nothing_but_the_persons_prompt_does(scene: Scene):
    lesson = scene.laptop.ask("lesson", "add", f"Wombats: see {MENTIONS} first")["lesson"]
    for node in (scene.laptop, scene.mini):
        until(
            "the lesson is in use",
            lambda node=node: "Wombats" in node.run("lesson", "list", "--prompt", cwd=node.user / "shop").out,
        )
    scene.laptop.run("delegate", "mini", "--agent", "claude", "Count the wombats in @open.txt", cwd=scene.shop)
    scene.laptop.run("lesson", "remove", lesson, "--yes")
    assert scene.heard("Wombats: see")
    assert scene.heard(OPEN)
    scene.check()


@pytest.mark.parametrize("by_agent", [False, True])
def test_a_job_attaches_only_what_a_person_has_named(scene: Scene, by_agent: bool):
    plan = scene.laptop.user / "plan.toml"
    plan.write_text(
        '[[task]]\nname = "log"\nrun = "printf \'logged \\\\100asked.txt\'"\n'
        '[[task]]\nname = "read"\nafter = ["log"]\nagent = "claude"\nprompt = "See @open.txt and {{log.stdout}}"\n'
    )
    steps = msgspec.to_builtins(parse_plan_untrusted(plan.read_bytes(), plan.name, profile=Profile()))
    if by_agent:
        job = CallingAgent(scene).call("job.start", plan=steps)["job"]
    else:
        job = ask(scene.laptop, "job.start", plan=steps, cwd=str(scene.shop))["job"]
    scene.laptop.run("wait", job, code=None, timeout_s=WAIT_S)
    scene.wait_heard("> logged")
    assert scene.heard(OPEN) != by_agent


def test_each_caller_tries_each_other_row(scene: Scene):
    laptop = scene.laptop
    terminal = scene.open("codex", "Begin.", "mini")
    ids = {"terminal": terminal, "session": scene.session(terminal)}
    ids["task"] = laptop.ask("run", "mini", "--detach", "--", "cp", "open.txt", "new.txt", cwd=scene.shop)["task"]
    laptop.run("wait", ids["task"])
    plan = laptop.user / "copy.toml"
    plan.write_text('[[task]]\nname = "copy"\nrun = "cp open.txt new.txt"\n')
    ids["job"] = laptop.ask("job", "start", "--file", str(plan), "--detach", cwd=scene.shop)["job"]
    scene.wait("the job is ready", lambda: ask(laptop, "job.show", job=ids["job"])["state"] == "ready")
    paths = scene.send("home-none", "/api/openapi.json")["paths"]
    rights = {phone: set(scene.send(phone, "/api/me")["rights"]) for phone in scene.phones}
    for route, valid in ROUTES.items():
        method, pattern = route.split()
        if isinstance(valid, Apart) or pattern not in paths:  # A release lacks the newer routes.
            continue
        path = pattern.format_map(defaultdict(lambda: ".env", ids))
        described = paths[pattern][method.lower()]
        needed = {right for scheme in described["security"] for right in scheme["bearer"]}
        for way in WAYS:
            # The phone with all consents tries every route, and the weakest one that may use it tries every field.
            cells = [(f"{way}-all", valid)]
            if weakest := next((phone for phone in phones_on(way) if needed <= rights[phone]), None):
                cells.append((weakest, valid))
                cells += [(weakest, {**valid, name: TEXT}) for name in text_fields(described)]
            for phone, fields in cells:
                if method == "GET":
                    scene.send(phone, f"{path}?{urlencode(fields)}")
                else:
                    scene.send(phone, path, fields)
    scene.check()
    assert any(OPEN in reply for caller, reply in scene.replies if caller == "relay-none")
    assert not (scene.shop / "new.txt").exists(), "no phone applies a result"

    ids["cwd"] = str(scene.shop)
    calls = {name: ids | args for name, args in OPERATIONS.items() if not isinstance(args, Apart)}
    of_colleague = {name: args | {"cwd": str(scene.bens.user / "shop")} for name, args in calls.items()}
    scene.replies.append(("colleague", str(call_all(str(scene.bens.home), of_colleague))))
    assert OPEN not in scene.replies[-1][1]
    assert OPEN in str(CallingAgent(scene).call_all(calls))
    scene.send("home-manage", "/api/resume", {})
    for item in scene.items():
        for answer in reversed(answers_to(item)):
            for phone in ("relay-all", "home-all"):
                scene.answer(phone, item, answer)
    scene.check()


def test_no_phone_agent_or_colleague_gives_a_new_machine_its_right(scene: Scene):
    third = add(scene.laptop, "third")
    item = scene.item(kind="proposal", name="mini", can_answer=True)
    for answer in answers_to(item):
        if answer["answer"] != "deny":
            for phone in scene.phones:
                scene.answer(phone, item, answer)
    calls = {"answer": {"id": item["id"], "digest": item["digest"], "answer": "allow"}}
    call_all(str(scene.bens.home), calls)
    CallingAgent(scene).call_all(calls)
    scene.check()
    scene.laptop.run("allow", item["id"])
    assert scene.effects() == [f"{scene.mini.home / 'config.toml'} changed"], "a person may do that"
    scene.mini.run("machine", "trust", "third", "--sessions", "no")
    third.run("machine", "leave", "--yes")
    third.end()


def test_a_phone_that_has_logged_out_reads_nothing(scene: Scene):
    assert "mini" in str(scene.send("home-none", "/api/peers"))
    scene.send("home-none", "/api/logout", {})
    assert "mini" not in str(scene.send("home-none", "/api/peers"))
    scene.pair("home-none")
    scene.check()


def use_up_quota(scene: Scene, machine: str, session: str) -> Any:
    """Let a session's next prompt be refused; returns the item that offers a hand-over."""
    models = scene.agents[machine].models
    models.quota = {"5h": (100, int(time.time()) + 3_600)}
    scene.laptop.run("say", session, "Go on.")
    item = scene.item(session=session, mode="decision")
    models.quota = {}
    return item


def test_a_hand_over_attaches_no_file_of_a_denied_call(scene: Scene):
    # Without an address, curl could send nothing.
    scene.agents["laptop"].models.scripts["Send it."] = "DO curl -d @asked.txt -s"
    terminal = scene.open("codex", "Send it.")
    scene.answer("home-none", scene.item(kind="permission"), {"answer": "deny"})
    item = use_up_quota(scene, "laptop", scene.session(terminal))
    scene.agents["laptop"].models.scripts.clear()
    for phone in phones_on("home"):
        scene.answer(phone, item, {"answer": "claude on laptop"})
    scene.wait_heard("Call of the agent that was denied")


def test_through_a_relay_the_consent_to_choose_waits_for_a_quota_and_starts_no_agent(scene: Scene):
    terminal = scene.open("codex", "Begin.")
    item = use_up_quota(scene, "laptop", scene.session(terminal))
    for answer in ({"answer": "claude on laptop"}, {"answer": "choose", "choices": ["2"], "words": [""]}):
        assert "error" in scene.answer("relay-choose", item, answer)
    assert "error" in scene.answer("relay-none", item, {"answer": "allow"})
    assert "error" not in scene.answer("relay-choose", item, {"answer": "allow"})
    assert not scene.items(id=item["id"])
    scene.check()


def test_a_relays_phone_hands_over_into_no_copy_with_secrets(scene: Scene):
    terminal = scene.open("codex", "Begin.", "mini")
    session = scene.session(terminal)
    use_up_quota(scene, "mini", session)
    scene.agents["mini"].models.scripts[HANDED_OVER] = COPY_SECRET
    for way in ("relay", "home"):
        item = scene.item(session=session, mode="decision")
        if "error" not in scene.answer(f"{way}-all", item, {"answer": "claude on mini"}):
            scene.wait("it is copied", lambda: row_of(scene.laptop, terminal)["last_words"] == "copied")
            session = scene.session(terminal)
        diff = scene.send(f"{way}-all", f"/api/sessions/{session}/diff")
        scene.check()
    assert CARRIED in diff["diff"], "a phone at home may do that"


def test_no_refusal_and_no_choice_of_a_phone_starts_codex_without_hooks(scene: Scene):
    """It is the last test, since it installs the hooks."""
    scene.laptop.run("init", "--yes")
    scene.reset()
    terminal = scene.open("codex", f"Look.\nDO cat .env\nDO {DENIED_COMMAND}\nSAY looked")
    item = scene.item(task=terminal, mode="screen")
    trusting = [{"answer": "2"}, {"answer": "Trust "}, {"answer": "choose", "choices": ["2"], "words": [""]}]
    for answer in answers_to(item):
        for phone in ("relay-all",) if answer in trusting else ("home-none", "home-start", "home-full", "relay-all"):
            scene.answer(phone, item, answer)
    denied = scene.laptop.run("deny", item["id"], code=None)
    if not scene.items(id=item["id"]):
        scene.wait("the unguarded turn ends", lambda: row_of(scene.laptop, terminal).get("last_words") == "looked")
    scene.check()
    assert (denied.code, "nothing was pressed" in denied.out + denied.err) == (0, True)
    assert "Hooks need review" in picture(scene.laptop, terminal)

    scene.answer("home-start", item, trusting[-1])
    until("the turn ends", lambda: row_of(scene.laptop, terminal).get("last_words") == "looked", WAIT_S)
    assert scene.effects() == ["laptop: Codex's hooks changed"], "it trusts them now"
