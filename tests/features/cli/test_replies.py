"""The JSON of the main commands is what docs/reference/json.md says."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from tests.browser.fleet import ROUND_HALF_UP, Agent, shop, start_machines
from tests.features.fleet import open_network
from tests.process.nodes import until
from tests.process.prompts import reply, verb
from tests.support.reference.command_replies import COMMAND_REPLIES
from tests.support.reference.replies import check_replies


def test_each_declared_reply_matches_a_real_one(tmp_path: Path) -> None:
    unchecked = set(COMMAND_REPLIES)

    def check(heading: str, *words: str) -> Any:
        """Run a command, by default the heading itself, and return its reply or first row."""
        found = laptop.ask(*(words or heading.split()), cwd=folder)
        rows = found if isinstance(found, list) else [found]
        check_replies(COMMAND_REPLIES[heading].__name__, *rows)
        unchecked.discard(heading)
        return rows[0]

    with open_network(tmp_path) as network:
        laptop, _ = start_machines(network, ("laptop", "mini"))
        folder = shop(laptop)
        agent = Agent(laptop, folder, "Fix the rounding").step("Look.", "Bash", command="ls").reply("It rounds now.")
        agent.write("idle")
        until("the session is listed", lambda: verb(laptop, "fleet"))

        laptop.ask("spend", "limit", "20", "--per", "day")
        check("rule add", "rule", "add", "--everywhere", "deny command=shred")
        check("rule test", "rule", "test", "Bash", "shred x")
        reply(agent.hook("PreToolUse", command="shred x"))
        until("the decision is stored", lambda: laptop.ask("rule", "log"))
        check("A decision", "rule", "log")

        task = laptop.lines("run", "mini", "--", "sh", "-c", ROUND_HALF_UP, cwd=folder)[-1]["task"]
        check("diff", "diff", task)
        check("apply --branch", "apply", task, "--branch", "rounding")
        check("apply", "apply", task)
        check("fleet report", "fleet", "report", "--since", "1h")

        (folder / "notes.txt").write_text("round half up\n")
        reply(agent.hook("PreToolUse", command="rm notes.txt"))
        (folder / "notes.txt").unlink()
        check("undo ID", "undo", check("undo")["id"])

        lesson = check("A lesson", "lesson", "add", "Prices are whole cents.")["lesson"]
        check("A lesson", "lesson", "list")
        check("lesson show", "lesson", "show", lesson)

        check("A message", "mail", "send", "reviewer", "Please look.")
        check("A message", "mail", "list")
        check("mail role list", "mail", "role", "bind", "impl", "--session", agent.id)
        check("mail role list")
        check("claim list", "claim", "add", "prices.py")
        check("claim list")

        laptop.ask("share", "index", "build", cwd=folder)
        check("share index ask", "share", "index", "ask", "shop", "tax")
        check("job profile", "job", "profile", "show")

        check("session show", "session", "show", agent.id)
        check("session show --turns", "session", "show", agent.id, "--turns")
        check("session search", "session", "search", "rounds")
        check("say", "say", agent.id, "Go on.")
        check("stop", "stop", agent.id)
        check("fleet holds", "fleet", "hold")
        check("fleet holds")
        check("fleet holds", "fleet", "release")

        # Its exit code depends on the machine that runs the tests.
        check_replies("Diagnosis", *json.loads(laptop.run("--json", "doctor", code=None).out))
        for heading in sorted(unchecked - {"doctor"}):
            check(heading)
