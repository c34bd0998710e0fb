#!/usr/bin/env python3
"""A light program in the place of Claude Code or Codex, by the name of its file; ``tests.process.jobs`` installs and
scripts it.

It gets its steps from the stand-in, passes each call through the task's gate, and prints and keeps what the real one
does. ``tests/process/jobs/test_job_work_agents.py`` holds both to the same tests. It imports only the standard library.
"""

import glob
import json
import os
import socket
import subprocess
import sys
import time

AGENT, HOME, WORDS = os.path.basename(__file__), os.environ.get("HOME", ""), sys.argv[1:]
IS_CLAUDE = AGENT == "claude"


def option(name, default=""):
    return WORDS[WORDS.index(name) + 1] if name in WORDS else default


def post(body):
    host, _, base = (
        os.environ["ANTHROPIC_BASE_URL" if IS_CLAUDE else "OPENAI_BASE_URL"].removeprefix("http://").partition("/")
    )
    path = "/v1/messages" if IS_CLAUDE else f"/{base}/responses"
    proxy = os.environ.get("http_proxy", "").removeprefix("http://")
    name, _, port = (proxy or host).partition(":")
    data = json.dumps(body).encode()
    key = os.environ.get("ANTHROPIC_API_KEY" if IS_CLAUDE else "CODEX_API_KEY")
    head = (
        f"POST {f'http://{host}' * bool(proxy)}{path} HTTP/1.1\r\nHost: {host}\r\nx-api-key: {key}\r\n"
        f"Connection: close\r\nContent-Length: {len(data)}\r\n\r\n"
    )
    with socket.create_connection((name.encode(), int(port))) as there:
        there.sendall(head.encode() + data)
        reply = b"".join(iter(lambda: there.recv(1 << 16), b"")).partition(b"\r\n\r\n")[2]
    return json.loads(reply[reply.index(b"{") : reply.rindex(b"}") + 1])


def tell(claude, codex):
    if (line := claude if IS_CLAUDE else codex) is not None:
        print(json.dumps(line), flush=True)


class Conversation:
    def __init__(self):
        self.id = option("--resume") or option("resume") or "-".join(os.urandom(size).hex() for size in (4, 2, 2, 2, 6))
        folder = (
            f"{HOME}/.claude/projects/kept/"
            if IS_CLAUDE
            else f"{HOME}/.codex/sessions/2026/01/01/rollout-2026-01-01T00-00-00-"
        )
        self.path = f"{folder}{self.id}.jsonl"
        os.makedirs(os.path.dirname(self.path), exist_ok=True)
        self.state = {"prompts": [], "cost": 0.0, "input": 0, "output": 0}
        for path in glob.glob(self.path):
            with open(path) as file:
                self.state = [row for row in map(json.loads, file) if row["type"] == "scripted"][-1]
        self.model = option("--model", "claude-opus-5-6" if IS_CLAUDE else "gpt-6.1-sol")
        self.context, self.limits, self.said = 1000, None, "done"

    def reply(self, part):
        message = {
            "id": f"msg_{os.urandom(8).hex()}",
            "role": "assistant",
            "model": self.model,
            "content": [part],
            "usage": {"input_tokens": self.context, "output_tokens": 100},
        }
        return {"type": "assistant", "message": message}

    def call(self, command):
        item = {"type": "command_execution", "command": command}
        tell(
            self.reply({"type": "tool_use", "id": "t", "name": "Bash", "input": {"command": command}}),
            {"type": "item.started", "item": item},
        )
        asked = json.dumps(
            {
                "session_id": self.id,
                "cwd": os.getcwd(),
                "hook_event_name": "PreToolUse",
                "tool_name": "Bash",
                "tool_input": {"command": command},
            }
        )
        for _ in range(5):  # On a very busy machine the gate may run out of time; a model would try again too.
            gate = subprocess.run(
                [sys.executable, "-I", "-S", f"{HOME}/.hivemesh-gate/start.py", AGENT],
                input=asked,
                capture_output=True,
                text=True,
                check=True,
            )
            if "could not check this call" not in gate.stdout:
                break
        verdict = json.loads(gate.stdout or "{}").get("hookSpecificOutput", {})
        if verdict.get("permissionDecision") in ("deny", "ask"):
            return verdict["permissionDecisionReason"]
        return subprocess.run(
            ["bash", "-c", command],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
        ).stdout.decode(errors="replace")

    def quota(self, used_pct):
        resets_s = int(time.time()) + 3600
        info = {
            "status": "rejected" if used_pct >= 100 else "allowed",
            "rateLimitType": "five_hour",
            "utilization": used_pct / 100,
            "resetsAt": resets_s,
        }
        tell({"type": "rate_limit_event", "rate_limit_info": info}, None)
        self.limits = {"primary": {"used_percent": used_pct, "window_minutes": 300, "resets_at": resets_s}}

    def keep(self):
        state, at = self.state, time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(time.time() + 1)) + ".000Z"
        total = {"input_tokens": state["input"], "output_tokens": state["output"]}
        info = {
            "total_token_usage": total,
            "last_token_usage": {"total_tokens": self.context},
            "model_context_window": 1_000_000,
        }
        rows = [
            {"type": "session_meta", "payload": {"id": self.id, "cwd": os.getcwd()}},
            {"type": "turn_context", "payload": {"model": self.model}},
        ]
        rows.append({"type": "event_msg", "payload": {"type": "token_count", "info": info, "rate_limits": self.limits}})
        rows = (
            [self.reply({"type": "text", "text": self.said}) | {"sessionId": self.id, "uuid": os.urandom(8).hex()}]
            if IS_CLAUDE
            else rows
        )
        with open(self.path, "a") as file:
            file.writelines(
                json.dumps({"timestamp": at, **row}, separators=(",", ":")) + "\n"
                for row in (*rows, {**state, "type": "scripted"})
            )

    def finish(self, error, cost, kind="success"):
        state = self.state
        state.update(cost=state["cost"] + cost, input=state["input"] + self.context, output=state["output"] + 100)
        self.keep()
        tell(
            self.reply({"type": "text", "text": self.said}),
            {"type": "item.completed", "item": {"type": "agent_message", "text": self.said}},
        )
        usage = {self.model: {"inputTokens": state["input"], "outputTokens": state["output"]}}
        result = {
            "type": "result",
            "subtype": kind,
            "is_error": bool(error),
            "result": error or self.said,
            "total_cost_usd": state["cost"],
            "modelUsage": usage,
        }
        completed = {
            "type": "turn.completed",
            "usage": {"input_tokens": state["input"], "output_tokens": state["output"]},
        }
        tell(result, {"type": "turn.failed", "error": {"message": error}} if error else completed)
        sys.exit(1 if error else 0)


def main():
    if WORDS == ["--version"]:
        print("2.1.361 (Claude Code)" if IS_CLAUDE else "codex-cli 0.183.0")
        return
    if WORDS[:1] == ["app-server"]:  # Else a node that asks for the models would wait until its time is up.
        return
    talk, cost = Conversation(), 0.01
    talk.state["prompts"].append(sys.stdin.read())
    tell({"type": "system", "subtype": "init", "session_id": talk.id}, {"type": "thread.started", "thread_id": talk.id})
    effort = option("--effort") or next(
        (json.loads(word.partition("=")[2]) for word in WORDS if word.startswith("model_reasoning_effort=")), ""
    )
    turn = {"model": talk.model, "conversation": talk.id, "prompts": talk.state["prompts"]}
    for word, text in post({"scripted": "steps", **turn, "agent": AGENT, "effort": effort})["steps"]:
        if word == "DO":
            post({"scripted": "result", **turn, "text": talk.call(text)})
        elif word == "HOLD":
            post({"scripted": "hold", **turn, "text": text})
        elif word == "SAY":
            talk.said = text
        elif word == "COST":
            cost = float(text)
        elif word == "CONTEXT":
            talk.context = int(text) * 10_000
        elif word == "QUOTA":
            talk.quota(int(text))
        if word == "FAIL" or (word == "QUOTA" and int(text) >= 100):
            talk.finish(text, cost)
    if cost > float(option("--max-budget-usd", "inf")):
        talk.finish("the budget is used up", cost, "error_max_budget_usd")
    talk.finish("", cost)


if __name__ == "__main__":
    main()
