"""A stand-in for the model services that coding agents speak to, so that the real agents run without any.

It speaks as much of four protocols as the agents need for a conversation with tools. What the model "decides"
stands in the prompt, one step a line. A step is played for every tool result that came back since the prompt.

    DO command                   the shell runs it
    ESCALATE command             the same; Codex asks to leave its sandbox for it
    READ path                    opens a file
    WRITE path text              creates a file: Claude's Write, Codex's apply_patch
    EDIT path old => new         replaces a line: Claude's Edit (after a READ), Codex's apply_patch
    ASK Which? / This / That     asks the user; Codex's default model does not wait for the answer, gpt-5-codex does
    AGENT step ;; step           starts a sub-agent with these steps, in the background
    TOOL name {"json": 1}        calls any tool
    MCP name {"json": 1}         calls one of HiveMesh's tools, after ``init``
    HOLD name                    the next reply waits for ``Models.release(name)``
    SAY text                     the last words (else ``done``); for Codex, ``PLAN text`` at their end proposes a plan

In a step, ``<<PATTERN>>`` stands for the group of that regular expression at its last match in the request, such as an
id that the model has read. Agents of ``tests.support.fakes.recipes`` get the tool and the fields that they offer for a
step.
"""

from __future__ import annotations

import json
import re
import threading
import uuid
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from tests.support.fakes.offline import call_inside

STEP = re.compile(r"^(DO|ESCALATE|READ|WRITE|EDIT|ASK|AGENT|TOOL|MCP|HOLD|SAY) (.*)$", re.M)
HOST = "127.0.0.2"
"""Of the loopback, yet not the address that sandboxed programs go to without their proxy."""
_PLUGIN_TOOL = "mcp__plugin_hivemesh_hivemesh__"
_USUAL_TOOLS = {
    "DO": ("bash", "shell", "run_shell_command"),
    "READ": ("read", "view", "read_file"),
    "WRITE": ("write", "create", "write_file"),
    "EDIT": ("edit", "replace"),
}


class Models(ThreadingHTTPServer):
    """The service.

    Attributes:
        seen: Every request: path, headers and body.
        error: HTTP status with which every request for a reply fails; 0 for none.
        fault: Another way in which they fail: ``stall``, ``login page``, ``revoked`` or ``refusal``; empty for none.
        failed: Number of requests that failed so.
        quota: Used percentage and time of the reset in seconds, by window (``5h``, ``7d``), which the headers of
            replies state. From 100 on, requests are refused.
        holding: Names of the ``HOLD`` steps that a request has reached.
        scripts: Steps for prompts that have none, by the prompt's text.
    """

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__((HOST, 0), _Talk)
        self.seen: list[tuple[str, Mapping[str, str], Any]] = []
        self.error = 0
        self.fault = ""
        self.failed = 0
        self.quota: dict[str, tuple[int, int]] = {}
        self.holding: set[str] = set()
        self.scripts: dict[str, str] = {}
        self._texts: dict[int, tuple[Any, str]] = {}
        self._released: set[str] = set()
        self._closing = False
        self._changed = threading.Condition()

    def hold(self, name: str) -> None:
        """Keep the calling request until its name is released."""
        with self._changed:
            self.holding.add(name)
            self._changed.wait_for(lambda: self._closing or name in self._released)

    def release(self, name: str) -> None:
        """Let the replies behind ``HOLD name`` go, now and from now on."""
        with self._changed:
            self._released.add(name)
            self._changed.notify_all()

    def heard(self, text: str) -> bool:
        """Tell whether any request so far contains a text."""
        # Tests ask again and again, and a request has 100 kB. The body is kept too, so that its id stays its own.
        texts = {id(body): self._texts.get(id(body)) or (body, json.dumps(body)) for _, _, body in list(self.seen)}
        self._texts = texts
        wanted = json.dumps(text)[1:-1]
        return any(wanted in request for _, request in texts.values())

    def tools(self) -> dict[str, list[str]]:
        """List the tools that agents of ``tests.support.fakes.recipes`` have offered, each with its fields."""
        return {name: fields for _, _, body in self.seen for name, fields in _offered(body).items()}

    def server_close(self) -> None:
        with self._changed:
            self._closing = True
            self._changed.notify_all()
        super().server_close()

    def handle_error(self, request: object, client_address: object) -> None:
        """Let an agent hang up whenever it likes."""

    @property
    def address(self) -> str:
        """``HOST:PORT``."""
        return f"{HOST}:{self.server_port}"


@contextmanager
def models(namespace: str = "") -> Iterator[Models]:
    """Serve until the block ends."""
    server = call_inside(namespace, Models)
    thread = threading.Thread(target=server.serve_forever, args=(0.05,))
    thread.start()
    try:
        yield server
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def decide(turns: list[tuple[str, int]], hold: Callable[[str], None]) -> tuple[str, str]:
    """Play the next step.

    Args:
        turns: The text and the number of tool results of every message so far.
        hold: Waits for the release of a name.

    Returns:
        The step's word and its text.
    """
    start = max((at for at, (text, _) in enumerate(turns) if STEP.search(text)), default=None)
    if start is None:
        return "SAY", "done"
    steps = STEP.findall(turns[start][0])
    played = sum(results for _, results in turns[start + 1 :])
    for word, text in steps:
        if word == "HOLD":
            hold(text)
        elif word != "SAY":
            if not played:
                return word, text
            played -= 1
    return "SAY", next((text for word, text in steps if word == "SAY"), "done")


def _filled(step: tuple[str, str], body: Any) -> tuple[str, str]:
    return step[0], re.sub(
        r"<<(.*?\(.*?)>>", lambda found: ["", *re.findall(found[1], json.dumps(body))][-1], step[1]
    ) if step[0] in ("MCP", "WRITE") else step[1]


def _text(content: Any) -> str:
    if isinstance(content, str):
        return content
    parts = [part.get("text") or part.get("encrypted_content") for part in content or [] if isinstance(part, dict)]
    return "\n".join(part for part in parts if isinstance(part, str))


class _Talk(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Models

    def log_message(self, *_: object) -> None:
        return

    def do_HEAD(self) -> None:
        self._answer({})

    def do_GET(self) -> None:
        if self.headers.get("upgrade"):
            self._answer({}, 426)
            return
        self._answer({"object": "list", "data": [], "has_more": False, "models": []})

    def do_POST(self) -> None:
        data = self.rfile.read(int(self.headers.get("content-length") or 0))
        for prompt, steps in self.server.scripts.items():
            data = data.replace(prompt.encode(), json.dumps(f"{prompt}\n{steps}\n")[1:-1].encode())
        try:
            body = json.loads(data or b"{}")
        except ValueError:
            self._answer({"error": {"type": "invalid_request_error", "message": "not JSON"}}, 400)
            return
        path = self.path.partition("?")[0]
        self.server.seen.append((path, {name.lower(): value for name, value in self.headers.items()}, body))
        if path.endswith("/count_tokens"):
            self._answer({"input_tokens": 10})
        elif path.endswith(":countTokens"):
            self._answer({"totalTokens": 10})
        elif status := self.server.error:
            self.server.failed += 1
            self._answer({"type": "error", "error": {"type": "api_error", "message": "the service is down"}}, status)
        elif self.server.fault:
            self.server.failed += 1
            self._fail(self.server.fault, body)
        elif resets := [reset_s for used, reset_s in self.server.quota.values() if used >= 100]:
            kind = "rate_limit_error" if path.endswith("/messages") else "usage_limit_reached"
            self._answer(
                {"type": "error", "error": {"type": kind, "message": "the quota is used up", "resets_at": max(resets)}},
                429,
            )
        elif path.endswith("/messages"):
            self._stream(_messages(body, self.server.hold))
        elif path.endswith("/responses"):
            self._stream(_responses(body, self.server.hold))
        elif path.endswith("/chat/completions") and body.get("stream"):
            self._send_events(f"data: {json.dumps(_completion(body, self.server.hold))}\n\ndata: [DONE]\n\n")
        elif path.endswith("/chat/completions"):
            self._answer(_completion(body, self.server.hold))
        elif path.endswith(":streamGenerateContent"):
            self._send_events(f"data: {json.dumps(_content(path, body, self.server.hold))}\n\n")
        elif path.endswith(":generateContent"):
            self._answer(_content(path, body, self.server.hold))
        else:
            self._answer({"error": {"type": "not_found_error", "message": path}}, 404)

    def _fail(self, fault: str, body: Any) -> None:
        if fault == "revoked":
            error = {"type": "permission_error", "message": "OAuth token has been revoked"}
            self._answer({"type": "error", "error": error}, 403 if "messages" in body else 401)
        elif fault == "login page":
            self._send_events("<html><body>Log in to the hotel's Wi-Fi</body></html>", "text/html")
        elif "messages" in body:
            events = _messages(body | {"tools": []}, self.server.hold)
            events[-2]["delta"]["stop_reason"] = "refusal"
            self._stream(events, stalls=fault == "stall")
        else:
            created = _responses({"input": []}, self.server.hold)[0]
            response = created["response"] | {"incomplete_details": {"reason": "content_filter"}}
            events = [created, {"type": "response.incomplete", "response": response}, {"type": "ping"}]
            self._stream(events, stalls=fault == "stall")

    def end_headers(self) -> None:
        for name, value in _quota_headers(dict(self.server.quota)).items():
            self.send_header(name, str(value))
        super().end_headers()

    def _answer(self, found: object, code: int = 200) -> None:
        data = b"" if self.command == "HEAD" else json.dumps(found).encode()
        self.send_response(code)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def _stream(self, events: list[dict[str, Any]], *, stalls: bool = False) -> None:
        """Send events; a reply that stalls lacks the last two, and stays open until the agent hangs up."""
        sent = events[:-2] if stalls else events
        text = "".join(f"event: {event['type']}\ndata: {json.dumps(event)}\n\n" for event in sent)
        self._send_events(text, missing_bytes=int(stalls))

    def _send_events(self, text: str, kind: str = "text/event-stream", missing_bytes: int = 0) -> None:
        data = text.encode()
        self.send_response(200)
        self.send_header("content-type", kind)
        self.send_header("content-length", str(len(data) + missing_bytes))
        self.end_headers()
        self.wfile.write(data)


def _quota_headers(quota: Mapping[str, tuple[int, int]]) -> dict[str, object]:
    """State a quota as both services do."""
    found: dict[str, object] = {}
    for window, (used, reset_s) in sorted(quota.items(), key=lambda item: item[1]):
        claim, rank, minutes = ("five_hour", "primary", 300) if window == "5h" else ("seven_day", "secondary", 10_080)
        claude: dict[str, object] = {
            f"{window}-utilization": used / 100,
            f"{window}-reset": reset_s,
            "reset": reset_s,
            "representative-claim": claim,
        }
        claude["status"] = "rejected" if used >= 100 else "allowed"
        codex = {"used-percent": used, "window-minutes": minutes, "reset-at": reset_s}
        found |= {f"anthropic-ratelimit-unified-{name}": value for name, value in claude.items()}
        found |= {f"x-codex-{rank}-{name}": value for name, value in codex.items()}
    return found


def _question(text: str) -> dict[str, Any]:
    """Write a question as Claude Code takes it: ``Which one? / This / That``."""
    question, *options = text.split(" / ")
    choices = [{"label": option, "description": f"take {option}"} for option in options]
    return {"questions": [{"question": question, "header": "Choice", "multiSelect": False, "options": choices}]}


def _messages(body: Any, hold: Callable[[str], None]) -> list[dict[str, Any]]:
    """Answer as Anthropic's Messages do."""
    turns = []
    for message in body["messages"]:
        content = message["content"]
        results = (
            sum(part.get("type") == "tool_result" for part in content if isinstance(part, dict))
            if isinstance(content, list)
            else 0
        )
        turns.append((_text(content), results))
    word, text = _filled(decide(turns, hold), body) if body.get("tools") else ("SAY", "done")
    usage = {"input_tokens": 1000, "cache_creation_input_tokens": 0, "cache_read_input_tokens": 0, "output_tokens": 1}
    message = {
        "id": f"msg_{uuid.uuid4().hex}",
        "type": "message",
        "role": "assistant",
        "model": body["model"],
        "content": [],
        "stop_reason": None,
        "stop_sequence": None,
        "usage": usage,
    }
    if word != "SAY":
        name, given = _claude_call(word, text)
        # A delegated task has the server without the plugin.
        if word == "MCP" and _PLUGIN_TOOL not in (offered := json.dumps(body)) and "mcp__hivemesh__" in offered:
            name = name.replace(_PLUGIN_TOOL, "mcp__hivemesh__")
        block: dict[str, Any] = {"type": "tool_use", "id": f"toolu_{uuid.uuid4().hex}", "name": name, "input": {}}
        delta = {"type": "input_json_delta", "partial_json": json.dumps(given)}
    else:
        block = {"type": "text", "text": ""}
        delta = {"type": "text_delta", "text": text}
    return [
        {"type": "message_start", "message": message},
        {"type": "content_block_start", "index": 0, "content_block": block},
        {"type": "content_block_delta", "index": 0, "delta": delta},
        {"type": "content_block_stop", "index": 0},
        {
            "type": "message_delta",
            "delta": {"stop_reason": "end_turn" if word == "SAY" else "tool_use", "stop_sequence": None},
            "usage": {"output_tokens": 100},
        },
        {"type": "message_stop"},
    ]


def _responses(body: Any, hold: Callable[[str], None]) -> list[dict[str, Any]]:
    """Answer as OpenAI's Responses do."""
    turns = []
    for item in body["input"]:
        kind = item.get("type", "message")
        turns.append((_text(item.get("content")) if kind.endswith("message") else "", int(kind.endswith("_output"))))
    tools = _codex_tools(body)
    word, text = _filled(decide(turns, hold), body) if tools and not _wants_title(body) else ("SAY", "done")
    name = uuid.uuid4().hex
    if word != "SAY":
        item = _codex_item(name, tools, *_codex_call(word, text))
    else:
        content = [{"type": "output_text", "text": _with_plan(text), "annotations": []}]
        item = {"type": "message", "id": f"msg_{name}", "role": "assistant", "status": "completed", "content": content}
    usage = {
        "input_tokens": 1000,
        "input_tokens_details": {"cached_tokens": 0},
        "output_tokens": 100,
        "output_tokens_details": {"reasoning_tokens": 0},
        "total_tokens": 1100,
    }
    response = {
        "id": f"resp_{name}",
        "object": "response",
        "created_at": 0,
        "status": "in_progress",
        "model": body.get("model"),
        "output": [],
    }
    return [
        {"type": "response.created", "response": response},
        {"type": "response.output_item.added", "output_index": 0, "item": item},
        {"type": "response.output_item.done", "output_index": 0, "item": item},
        {
            "type": "response.completed",
            "response": response | {"status": "completed", "output": [item], "usage": usage},
        },
    ]


def _with_plan(text: str) -> str:
    return re.sub(r"PLAN (.*)", r"\n<proposed_plan>\n\1\n</proposed_plan>", text)


def _completion(body: Any, hold: Callable[[str], None]) -> dict[str, Any]:
    """Answer as OpenAI's Chat Completions do."""
    turns = [("", 1) if one["role"] == "tool" else (_text(one.get("content")), 0) for one in body["messages"]]
    word, text = _filled(decide(turns, hold), body) if _offered(body) else ("SAY", "done")
    message: dict[str, Any] = {"role": "assistant", "content": text}
    if word != "SAY":
        name, given = _offered_call(word, text, _offered(body))
        function = {"name": name, "arguments": json.dumps(given)}
        call = {"index": 0, "id": f"call_{uuid.uuid4().hex}", "type": "function", "function": function}
        message |= {"content": None, "tool_calls": [call]}
    kind, key = ("chat.completion.chunk", "delta") if body.get("stream") else ("chat.completion", "message")
    return {
        "id": f"chatcmpl-{uuid.uuid4().hex}",
        "object": kind,
        "created": 0,
        "model": body.get("model"),
        "choices": [{"index": 0, key: message, "finish_reason": "stop" if word == "SAY" else "tool_calls"}],
        "usage": {"prompt_tokens": 1000, "completion_tokens": 100, "total_tokens": 1100},
    }


def _content(path: str, body: Any, hold: Callable[[str], None]) -> dict[str, Any]:
    """Answer as the Gemini API does."""
    turns = [
        (_text(one["parts"]), sum("functionResponse" in part for part in one["parts"])) for one in body["contents"]
    ]
    word, text = _filled(decide(turns, hold), body) if _offered(body) else ("SAY", "done")
    part: dict[str, Any] = {"text": text}
    if word != "SAY":
        name, given = _offered_call(word, text, _offered(body))
        part = {"functionCall": {"name": name, "args": given}}
    elif body.get("generationConfig", {}).get("responseMimeType") == "application/json":
        part = {"text": json.dumps({"next_speaker": "user", "complexity_reasoning": "", "complexity_score": 10})}
    return {
        "candidates": [{"content": {"role": "model", "parts": [part]}, "finishReason": "STOP", "index": 0}],
        "usageMetadata": {"promptTokenCount": 1000, "candidatesTokenCount": 100, "totalTokenCount": 1100},
        "modelVersion": path.rpartition("/")[2].partition(":")[0],
        "responseId": uuid.uuid4().hex,
    }


def _offered(body: Any) -> dict[str, list[str]]:
    """Collect the fields of each tool in a request for Chat Completions or the Gemini API."""
    found = {}
    for tool in body.get("tools") or []:
        for one in [tool["function"]] if "function" in tool else tool.get("functionDeclarations", []):
            schema = one.get("parameters") or one.get("parametersJsonSchema") or {}
            found[one["name"]] = list(schema.get("properties", {}))
    return found


def _offered_call(word: str, text: str, tools: dict[str, list[str]]) -> tuple[str, Any]:
    """Translate a step into one of the tools on offer and its input."""
    first, _, rest = text.partition(" ")
    if word == "TOOL":
        return first, json.loads(rest)
    if word == "MCP":
        return next((name for name in tools if "hivemesh" in name and name.endswith(first)), first), json.loads(rest)
    old, _, new = rest.partition(" => ")
    values = {
        "command": text,
        **dict.fromkeys(("description", "instruction"), "a step"),
        **dict.fromkeys(("path", "file_path", "filePath"), first),
        **dict.fromkeys(("content", "file_text"), f"{rest}\n"),
        **dict.fromkeys(("old_string", "oldString", "old_str"), old),
        **dict.fromkeys(("new_string", "newString", "new_str"), new),
    }
    name = next((name for name in _USUAL_TOOLS[word] if name in tools), word)
    return name, {field: values[field] for field in tools.get(name, ()) if field in values}


def _claude_call(word: str, text: str) -> tuple[str, Any]:
    """Translate a step into a tool of Claude Code and its input."""
    first, _, rest = text.partition(" ")
    if word == "TOOL":
        return first, json.loads(rest)
    if word == "MCP":
        return f"{_PLUGIN_TOOL}{first}", json.loads(rest)
    old, _, new = rest.partition(" => ")
    task = {
        "description": "a part",
        "prompt": text.replace(" ;; ", "\n"),
        "subagent_type": "general-purpose",
        "run_in_background": True,
    }
    return {
        "READ": ("Read", {"file_path": text}),
        "WRITE": ("Write", {"file_path": first, "content": f"{rest}\n"}),
        "EDIT": ("Edit", {"file_path": first, "old_string": old, "new_string": new}),
        "ASK": ("AskUserQuestion", _question(text)),
        "AGENT": ("Agent", task),
    }.get(word, ("Bash", {"command": text, "description": "a step"}))


def _codex_call(word: str, text: str) -> tuple[str, Any]:
    """Translate a step into a tool of Codex and its input."""
    first, _, rest = text.partition(" ")
    if word == "TOOL":
        return first, json.loads(rest)
    if word == "MCP":
        return f"mcp__hivemesh__{first}", json.loads(rest)
    old, _, new = rest.partition(" => ")
    question = {key: value for key, value in _question(text)["questions"][0].items() if key != "multiSelect"}
    return {
        "DO": ("exec_command", {"cmd": text}),
        "ESCALATE": (
            "exec_command",
            {"cmd": text, "sandbox_permissions": "require_escalated", "justification": "a step"},
        ),
        "READ": ("exec_command", {"cmd": f"cat {text}"}),
        "WRITE": ("apply_patch", f"*** Begin Patch\n*** Add File: {first}\n+{rest}\n*** End Patch"),
        "EDIT": ("apply_patch", f"*** Begin Patch\n*** Update File: {first}\n@@\n-{old}\n+{new}\n*** End Patch"),
        "ASK": ("request_user_input", {"questions": [{"id": "choice", **question}]}),
        "AGENT": ("spawn_agent", {"message": text.replace(" ;; ", "\n")}),
    }[word]


def _wants_title(body: Any) -> bool:
    return "format" in (body.get("text") or {})


def is_turn(body: Any) -> bool:
    """Tell a conversation's request from those beside it. Codex offers its tools even when it asks for a title."""
    text = json.dumps(body)
    return ("Bash" in text or "exec_command" in text) and not _wants_title(body)


def _codex_tools(body: Any) -> dict[str, Any]:
    """Collect the tools on offer by name, each with its ``namespace``; some models get them among the input."""
    offered = [tool for part in (body, *body["input"]) for tool in part.get("tools") or []]
    found = {tool.get("name"): tool for tool in offered}
    return found | {
        tool["name"]: tool | {"namespace": group["name"]} for group in offered for tool in group.get("tools", [])
    }


def _codex_item(name: str, tools: dict[str, Any], tool: str, given: Any) -> dict[str, Any]:
    """Call a tool the way that this model has: by its name, from an ``exec`` script, or a patch through the shell."""
    if tools.get(short := tool.removeprefix("mcp__hivemesh__"), {}).get("namespace") == "mcp__hivemesh":
        tool = short
    elif tool == "request_user_input" and tool not in tools:
        questions = [
            {"title": one["question"], "options": [option["label"] for option in one["options"]]}
            for one in given["questions"]
        ]
        tool, given = "request_user_input_async", {"questions": questions}
    elif tool not in tools and "exec" in tools:
        tool, given = "exec", f"const r = await tools.{tool}({json.dumps(given)}); text(r.output ?? r);"
    elif tool == "apply_patch" and tool not in tools:
        tool, given = "exec_command", {"cmd": f"apply_patch <<'EOF'\n{given}\nEOF"}
    offered = tools.get(tool, {})
    if "task_name" in offered.get("parameters", {}).get("properties", {}):
        given = {"task_name": f"part_{name[:6]}", "fork_turns": "none"} | given
    item = {"call_id": name, "name": tool} | {key: offered[key] for key in ("namespace",) if key in offered}
    if isinstance(given, str):
        return item | {"type": "custom_tool_call", "id": f"ct_{name}", "input": given}
    return item | {"type": "function_call", "id": f"fc_{name}", "arguments": json.dumps(given)}
