"""The seven steps of the demo: each runs commands, checks their results and prints them."""

from __future__ import annotations

import hashlib
import json
import os
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from functools import partial
from typing import Any

from node.base import replies
from node.base.agents.registry import names_with
from node.cli.commands.demo.agent import SESSION, ScriptedAgent
from node.cli.commands.demo.environment import DemoEnvironment, StepFailed, wait_for
from node.cli.table import cut
from node.cli.text_width import wrapped

LAPTOP, STUDIO, BUILDER = "laptop", "studio", "builder"
STEPS = 7
COLUMNS = 80
ASK_S = 10.0
SAMPLE_AGE_S = 3 * 3600
RULE = 'deny command="git push --force*"'

_MODULE = '''"""Prices of the demo shop."""


def with_tax(net: int, percent: int = 19) -> int:
    """Add tax to a price in cents, rounded half up."""
    return net + (net * percent + 50) // 100
'''
_TEST = """import unittest

from shop import with_tax


class Prices(unittest.TestCase):
    def test_tax_is_added(self):
        self.assertEqual(with_tax(1000), 1190)

    def test_reduced_rate(self):
        self.assertEqual(with_tax(1000, 7), 1070)
"""
_GUIDE = """# Demo shop

## How prices are calculated

Prices are whole cents. Tax is added with `with_tax`, which rounds half up, so that a receipt adds up.

## How to run the tests

Run `python -m unittest` in the root of the repository.
"""
_CHANGE = '''

def discounted(net: int, percent: int) -> int:
    """Take a discount off a price in cents."""
    return net - net * percent // 100
'''
_CHANGED_TEST = """
    def test_discount_that_is_not_committed_yet(self):
        from shop import discounted

        self.assertEqual(discounted(1000, 25), 750)
"""


class Demo:
    """Runs the steps of the demo.

    Args:
        environment: Directory and processes of this demo.
        say: Prints one line.
    """

    def __init__(self, environment: DemoEnvironment, say: Callable[[str], None]) -> None:
        self._env = environment
        self._say = say
        self._token = self._grant = ""
        self._serve = ""
        self._repository = environment.folder / "shop"
        self._question = "How are prices calculated?"

    def run(self) -> list[dict[str, object]]:
        """Run all steps.

        Returns:
            A row per step with ``step``, ``title``, ``seconds`` and ``found``.

        Raises:
            StepFailed: A step did not have the expected result.
        """
        steps: list[tuple[str, Callable[[], str]]] = [
            ("Start three machines, and create a small project", self._set_up),
            ("Pair the machines with invites", self._pair),
            ("Watch the fleet, deny a force push, answer a prompt from another machine", self._fleet),
            ("Run the tests on another machine, with an uncommitted change", self._delegate),
            ("Share what one machine learned with the others", self._learn),
            ("Answer an outsider's question about one project, over HTTP", self._ask),
            ("Revoke the outsider's token", self._revoke),
        ]
        assert len(steps) == STEPS
        rows: list[dict[str, object]] = []
        for number, (title, act) in enumerate(steps, 1):
            self._say(f"\n[{number}/{STEPS}] {title}")
            began_s = time.monotonic()
            found = act()
            seconds = time.monotonic() - began_s
            self._tell(found)
            rows.append({"step": number, "title": title, "seconds": round(seconds, 2), "found": found})
        return rows

    def _tell(self, text: str, indent: int = 6) -> None:
        for line in wrapped(" " * indent + text, COLUMNS, indent):
            self._say(line)

    # 1 ---------------------------------------------------------------------------------------------------------

    def _set_up(self) -> str:
        repository, git = self._repository, self._env.git
        repository.mkdir()
        git(repository, "init", "-q", "-b", "main")
        for name, text in (("shop.py", _MODULE), ("test_shop.py", _TEST), ("README.md", _GUIDE)):
            (repository / name).write_text(text)
        (repository / ".hivemesh").mkdir()
        (repository / ".hivemesh" / "rules").write_text(f"{RULE}\n")
        git(repository, "add", "-A")
        git(repository, "commit", "-q", "-m", "A small shop")
        self._write_sessions()
        for name in (LAPTOP, STUDIO, BUILDER):
            self._env.start_node(name, "--runs", "mine")
            self._tell(f"HiveMesh is running on {name}.")
        python = os.path.realpath(sys.base_prefix)
        if not python.startswith("/usr"):
            # This Python runs the demo's tests, and may be in a directory that the sandbox does not show.
            self._env.call(BUILDER, "config", "set", "tasks.sandbox_read", python)
        return f"Imagine that you sit at {LAPTOP}, in the git repository of a shop."

    def _write_sessions(self) -> None:
        """Write sample sessions for the studio and none for the builder; the laptop shows the user's own."""
        from node.sessions.sample import write_sample

        claude, codex = self._env.folder / "agents" / "claude", self._env.folder / "agents" / "codex"
        write_sample(claude, codex, int((time.time() - SAMPLE_AGE_S) * 1000))
        nowhere = self._env.folder / "agents" / "none"
        nowhere.mkdir()
        for name, folders in ((STUDIO, {"claude": claude, "codex": codex}), (BUILDER, {})):
            home = self._env.home(name)
            home.mkdir(mode=0o700)
            lines = [
                f"{agent}_dir = {json.dumps(str(folders.get(agent, nowhere)))}"
                for agent in dict.fromkeys((*names_with("sessions"), *names_with("plugin")))
            ]
            (home / "config.toml").write_text("\n".join(["[sessions]", *lines, ""]))

    # 2 ---------------------------------------------------------------------------------------------------------

    def _pair(self) -> str:
        for name in (STUDIO, BUILDER):
            invite = self._env.call(LAPTOP, "invite", "--trust")
            self._env.call(name, "join", invite["link"])
            self._tell(f"`hivemesh invite --trust` on {LAPTOP} prints a link, and {name} joins with it.")
        for name in (LAPTOP, STUDIO, BUILDER):
            wait_for(f"{name} has links to both other machines", partial(self._sees_both, name))
        return "The machines now talk directly to each other, with no server or account."

    def _sees_both(self, name: str) -> bool:
        peers: list[replies.Peer] = self._env.call(name, "machine", "list")
        return len(peers) == 2 and all(p["state"] == "live" and p["link"] == "direct" for p in peers)

    # 3 ---------------------------------------------------------------------------------------------------------

    def _fleet(self) -> str:
        self._tell(f"On {STUDIO} a script plays Claude Code, so the demo calls no model.")
        self._env.call(STUDIO, "config", "add", "sessions.answer_from", LAPTOP)
        agent = ScriptedAgent(self._env, STUDIO, self._repository)
        agent.report("UserPromptSubmit", prompt="Release the new prices")
        push = agent.report(
            "PreToolUse", tool_name="Bash", tool_input={"command": "git push --force origin main"}, tool_use_id="1"
        )
        if push.get("permissionDecision") != "deny":
            raise StepFailed("the hook did not deny a force push")
        self._tell(f"The project has this rule: {RULE}")
        self._tell("The agent tries `git push --force origin main`, and HiveMesh denies it.")
        self._tell("Then the agent asks for permission to run `make release`.")
        release = {"tool_name": "Bash", "tool_input": {"command": "make release"}}
        agent.report("PreToolUse", **release, tool_use_id="2")
        agent.begin("PermissionRequest", **release)
        self._show_fleet(self._wait_for_status("needs_you"))
        item = wait_for(f"the prompt is in the inbox of {LAPTOP}", self._prompt)
        self._env.call(LAPTOP, "allow", item["id"])
        if agent.reply().get("decision", {}).get("behavior") != "allow":
            raise StepFailed(f"the answer on {LAPTOP} did not reach the agent")
        self._tell(f"You answer on {LAPTOP} with `hivemesh allow {item['id'][:12]}`.")
        agent.report("PostToolUse", **release, tool_use_id="2")
        agent.report("Stop", last_assistant_message="The release is built.")
        self._wait_for_status("your_turn")
        return f"The agent on {STUDIO} gets your answer and finishes its work."

    def _prompt(self) -> replies.InboxItem | None:
        items: list[replies.InboxItem] = self._env.call(LAPTOP, "inbox")
        return next((item for item in items if item["session"] == SESSION and item["can_answer"]), None)

    def _wait_for_status(self, status: str) -> list[replies.Session]:
        """Wait until another machine shows the samples as ended and the scripted session with a status, and return
        their rows.
        """

        def rows() -> list[replies.Session]:
            found = self._rows_of(STUDIO)
            true = {(row["session"] == SESSION, row["status"], row["stale"]) for row in found} == {
                (True, status, False),
                (False, "ended", False),
            }
            return found if true else []

        return list(wait_for(f"{BUILDER} shows the session on {STUDIO} as {status}", rows))

    def _show_fleet(self, rows: list[replies.Session]) -> None:
        own = self._rows_of(LAPTOP)
        self._tell("On any machine, `hivemesh fleet --all` shows that the agent is waiting:")
        for row in [*rows, *sorted(own, key=lambda row: row["last_active"] or "", reverse=True)[:3]]:
            text = row["waiting_for"] or row["title"] or row["last_words"] or ""
            self._say(cut(f"        {row['status']:<9} {row['name']:<7} {row['agent']:<7} {text}", COLUMNS))
        self._tell(f"The ended sessions on {STUDIO} are a packaged sample.")
        if own:
            self._tell(f"The sessions on {LAPTOP} are your own newest ones.")

    def _rows_of(self, name: str) -> list[replies.Session]:
        return [row for row in self._env.call(BUILDER, "fleet", "--all") if row["name"] == name and row["session"]]

    # 4 ---------------------------------------------------------------------------------------------------------

    def _delegate(self) -> str:
        with (self._repository / "shop.py").open("a") as file:
            file.write(_CHANGE)
        with (self._repository / "test_shop.py").open("a") as file:
            file.write(_CHANGED_TEST)
        dirty = self._env.git(self._repository, "status", "--porcelain")
        self._tell(f"You add a function and a third test on {LAPTOP}, and commit nothing.")
        self._tell(f"`hivemesh run {BUILDER} -- python -m unittest -v` runs the tests there:")
        # In a virtual environment, sys.executable may be a copy that the sandbox does not show.
        python = os.path.realpath(sys._base_executable)  # type: ignore[attr-defined]
        words = ("run", BUILDER, "--", python, "-B", "-m", "unittest", "-v")
        done = self._env.run(LAPTOP, *words, cwd=self._repository)
        lines = [json.loads(line) for line in done.stdout.splitlines()]
        task = lines[-1] if lines else {}
        output = "".join(str(line.get("data", "")) for line in lines[:-1])
        if done.returncode != 0 or task.get("state") != "done" or task.get("exit_code") != 0:
            raise StepFailed(
                f"the tests on {BUILDER} failed with exit code {done.returncode}: {(output or done.stderr)[-300:]}"
            )
        if "test_discount_that_is_not_committed_yet" not in output or "Ran 3 tests" not in output:
            raise StepFailed(f"the uncommitted test did not run on {BUILDER}")
        for line in [line for line in output.splitlines() if " ... " in line]:
            self._tell(f"{line.split()[0]} ... {line.split()[-1]}", indent=8)
        if self._env.git(self._repository, "status", "--porcelain") != dirty:
            raise StepFailed("the task changed the repository on this machine")
        self._tell(f"A second command edits a line of shop.py on {BUILDER}.")
        return self._bring_back()

    def _bring_back(self) -> str:
        """Change a file on the other machine, and apply the change to the work tree with its uncommitted changes."""
        words = (
            "run",
            BUILDER,
            "--",
            "sh",
            "-c",
            "sed 's/Take a discount off/Take some percent off/' shop.py > new && mv new shop.py",
        )
        done = self._env.run(LAPTOP, *words, cwd=self._repository)
        task = json.loads(done.stdout.splitlines()[-1]) if done.stdout else {}
        if done.returncode != 0 or not (task.get("result") or {}).get("commits"):
            raise StepFailed(
                f"the change made on {BUILDER} was not returned: {done.stderr[-300:] or task.get('detail')}"
            )
        self._env.call(LAPTOP, "apply", task["task"], cwd=self._repository)
        changed = self._env.git(self._repository, "diff", "--", "shop.py")
        if "+def discounted" not in changed or "Take some percent off" not in changed:
            raise StepFailed("the work tree does not have both the returned change and the uncommitted one")
        return f"`hivemesh apply` brings that edit to {LAPTOP}, and keeps your own changes."

    # 5 ---------------------------------------------------------------------------------------------------------

    def _learn(self) -> str:
        learned = self._env.call(STUDIO, "lesson", "add")
        if not learned["observations"]:
            raise StepFailed(f"{STUDIO} learned nothing from its sessions")
        self._tell(f"HiveMesh learns from the sample sessions on {STUDIO}. For example:")
        for sentence in wait_for(f"{BUILDER} has a lesson of {STUDIO}", self._lessons_about_commands)[:3]:
            self._tell(sentence, indent=8)
        status = self._env.call(BUILDER, "lesson", "status")
        if status["observations"] != 0 or status["peers_units"] == 0:
            raise StepFailed(f"the lessons on {BUILDER} are not from {STUDIO}")
        return f"These lessons have now reached {BUILDER} too."

    def _lessons_about_commands(self) -> list[str]:
        # The same pattern can be a lesson of several projects.
        sentences: dict[str, str] = {}
        for lesson in self._env.call(BUILDER, "lesson", "list"):
            if lesson["tool"] != "Bash" or lesson["category"] != "permission":
                continue
            if lesson["stance"] == "deny":
                verb, count = "denied", lesson["negative"]
            else:
                verb, count = "allowed", lesson["positive"]
            command = lesson["pattern"].removesuffix(" *")
            times = "once" if count == 1 else f"{count} times"
            sentences.setdefault(command, f"You {verb} `{command}` {times}.")
        return list(sentences.values())

    # 6 ---------------------------------------------------------------------------------------------------------

    def _ask(self) -> str:
        self._env.call(LAPTOP, "share", "index", "build", str(self._repository), "--project", "shop")
        self._serve = self._env.start(LAPTOP, "share", "index", "serve", "--listen", "127.0.0.1:0", until="serve_at")[
            "serve_at"
        ]
        grant = self._env.call(
            LAPTOP,
            "share",
            "add",
            "--outsider",
            "shop",
            "--scope",
            "query",
            "--label",
            "demo partner",
            "--expires",
            "1h",
        )
        self._token, self._grant = grant["token"], grant["grant"]
        status, body = self._post()
        answers = body.get("answers") if isinstance(body, dict) else None
        if status != 200 or not answers:
            raise StepFailed(f"the question was answered with HTTP status {status}")
        answer = answers[0]
        cited = answer["citation"]
        self._tell("You give a partner a token that is good only for questions about the shop.")
        self._tell(f"The partner asks: {self._question}")
        self._tell(f"HiveMesh quotes lines {cited['lines'][0]} to {cited['lines'][1]} of {cited['path']}:")
        for line in filter(None, answer["text"].splitlines()):
            self._tell(line, indent=8)
        self._check_citation(answer)
        if "discounted" in json.dumps(body):
            raise StepFailed("the answer contains an uncommitted change")
        return "Answers quote only committed files, so your new function stays private."

    def _check_citation(self, answer: dict[str, Any]) -> None:
        cited = answer["citation"]
        committed = {"README.md": _GUIDE, "shop.py": _MODULE, "test_shop.py": _TEST}[cited["path"]].encode()
        quoted = committed[cited["bytes"][0] : cited["bytes"][1]]
        blob = self._env.git(self._repository, "rev-parse", f"{cited['commit']}:{cited['path']}")
        if blob != cited["blob"] or hashlib.sha256(quoted).hexdigest() != cited["sha256"]:
            raise StepFailed("a citation does not match the committed file")

    def _post(self) -> tuple[int, object]:
        """Ask over HTTP as an outsider does, without the proxy that the environment may name."""
        request = urllib.request.Request(
            f"{self._serve}/v1/projects/shop/ask",
            data=json.dumps({"question": self._question}).encode(),
            headers={"Authorization": f"Bearer {self._token}", "Content-Type": "application/json"},
            method="POST",
        )
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(request, timeout=ASK_S) as answer:
                return answer.status, json.loads(answer.read())
        except urllib.error.HTTPError as refused:
            with refused:
                return refused.code, refused.read().decode(errors="replace")
        except urllib.error.URLError as error:
            raise StepFailed(f"the server for outsiders does not answer: {error.reason}") from None

    # 7 ---------------------------------------------------------------------------------------------------------

    def _revoke(self) -> str:
        self._env.call(LAPTOP, "share", "remove", "--outsider", self._grant)
        status, _ = self._post()
        if status != 404:
            raise StepFailed(f"a question with a revoked token was answered with HTTP status {status}")
        return "The partner asks again, and HiveMesh refuses the question."
