"""Calls that the real hook holds while the node is down, and what the next node makes of them."""

from __future__ import annotations

import json
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.features.limits.test_budgets import session, started
from tests.process.budgets import Spender
from tests.process.nodes import NEAR_S, open_network, until
from tests.process.prompts import answer, verb


def set_status(spender: Spender, status: str) -> None:
    path = spender.node.user / f".claude/sessions/{spender.id}.json"
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps({"sessionId": spender.id, "status": status, "statusUpdatedAt": time.time_ns() // 10**6}))


def test_held_calls_are_judged_anew_by_all_rules_and_wait_for_a_person(tmp_path: Path) -> None:
    with ThreadPoolExecutor(8) as pool, open_network(tmp_path) as network:
        node = started(network, "laptop")
        node.run("rule", "add", "limit usd=3 per=session then=pause", 'allow command="make"', 'ask command="cp"')
        node.end()
        spenders = {command: session(node, "shop").spend(1) for command in ("make", "cp a b", "git push -f", "ls")}
        spenders["make over"] = session(node, "shop").spend(1_000_000)
        hooks = {}

        def prompts() -> dict[tuple[str, str], dict]:
            return {(item["mode"], item["command"]): item for item in verb(node, "inbox") if item["agent"]}

        try:
            for command, spender in spenders.items():
                call = {"tool_name": "Bash", "tool_input": {"command": command}}
                set_status(spender, "waiting")
                hooks[command] = pool.submit(spender.hook, "PermissionRequest", **call)
                denied = spender.hook("PreToolUse", permission_mode="dontAsk", **call)
                assert denied["hookSpecificOutput"]["permissionDecision"] == "deny"
            set_status(spenders["ls"], "busy")
            assert hooks["ls"].result(NEAR_S) == {}, "a hook does not outlast its dialog"

            node.up()
            assert "$3.00 of $3.00" in hooks["make over"].result(NEAR_S)["hookSpecificOutput"]["decision"]["message"]
            marks = {"make": (False, False), "cp a b": (True, True), "git push -f": (True, False)}
            wanted = {(mode, command): mark for mode in ("dialog", "pass") for command, mark in marks.items()}
            until("all are listed", lambda: prompts().keys() == {*wanted, ("pass", "ls")})
            answer(node, prompts()["pass", "ls"], "deny")

            node.kill()
            node.up()
            until("the unanswered ones are back", lambda: prompts().keys() == wanted.keys())
            assert {key: (item["dangerous"], item["by_own_rules"]) for key, item in prompts().items()} == wanted
            for item in prompts().values():
                answer(node, item, "allow" if item["command"] == "make" else "deny")
            answers = [hooks[command].result(NEAR_S)["hookSpecificOutput"]["decision"]["behavior"] for command in marks]
            assert answers == ["allow", "deny", "deny"]
            assert not list((node.home / "gate/requests").iterdir())
        finally:
            for spender in spenders.values():
                set_status(spender, "idle")
