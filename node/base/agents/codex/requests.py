"""The requests with which Codex's server asks its clients for a person's decision, and the replies to them.

The shapes are those that ``codex app-server generate-json-schema --experimental`` prints.
"""

from __future__ import annotations

import posixpath
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from node.base.agents.mcp_forms import form_content, read_form_untrusted, shown_form
from node.base.agents.parts.prompts import EDITS, RULE, SESSION, Decision, LastingChoice

Json = dict[str, Any]

FILE_CHANGE = "item/fileChange/requestApproval"
ASKING_TOOL = "request_user_input"
_SHELL_FOLDERS = ("/bin", "/usr/bin", "/usr/local/bin", "/opt/homebrew/bin")
_PLAIN_COMMAND = {
    "kind": "command",
    "environmentId": "local",
    "networkApprovalContext": None,
    "additionalPermissions": None,
}
"""Fields that are shown with a command if they have another value, because a yes then means something else."""
_THESE_FILES = LastingChoice(EDITS, "do not ask again for these files", "acceptForSession")


@dataclass(frozen=True, slots=True)
class Request:
    """A request as a tool call.

    Attributes:
        tool_input: None for a change of files whose content is unknown.
        result: Builds the reply, or raises Refused; None if only Codex's own dialog may take the answer.
        carries_text: The reply to a no has the decision's text.
        lasting: The value of each is a decision in the server's form.
    """

    tool: str
    tool_input: Json | None
    result: Callable[[Decision], Json] | None
    carries_text: bool = False
    lasting: Sequence[LastingChoice] = ()


def read_request_untrusted(method: str, params: Any) -> Request | None:
    """Read a request; None if it is not for a person, or malformed. That of a file change needs ``changes`` added."""
    try:
        return _READERS[method](params)
    except (KeyError, TypeError, AttributeError, ValueError):
        return None


def _accept_or_decline(decision: Decision) -> Json:
    if decision.allowed and decision.lasting is not None:
        return {"decision": decision.lasting.value}
    # The No of Codex's own dialog is "cancel", which also ends the turn.
    return {"decision": "accept" if decision.allowed else "decline"}


def _command(params: Json) -> Request:
    given = {"command": _script_of(params.get("command") or "")}
    given |= {name: params[name] for name, plain in _PLAIN_COMMAND.items() if params.get(name) not in (None, plain)}
    if params.get("reason"):
        given["description"] = params["reason"]
    can_accept = "accept" in (params.get("availableDecisions") or ["accept"])
    return Request("Bash", given, _accept_or_decline if can_accept else None, lasting=_lasting(params))


def _lasting(params: Json) -> list[LastingChoice]:
    """List the lasting decisions that Codex's own dialog has for a command."""
    choices = []
    for decision in params.get("availableDecisions") or ():
        if decision == "acceptForSession" and not params.get("networkApprovalContext"):
            choices.append(LastingChoice(SESSION, "do not ask again for this command in this session", decision))
        elif isinstance(decision, dict) and "acceptWithExecpolicyAmendment" in decision:
            words = decision["acceptWithExecpolicyAmendment"]["execpolicy_amendment"]
            label = f"do not ask again for commands that start with `{shlex.join(words)}`"
            value = {"acceptWithExecpolicyAmendment": {"execpolicy_amendment": words}}
            choices.append(LastingChoice(RULE, label, value))
    return choices


def _script_of(command: str) -> str:
    """Take the system's shell off a command line. The model can choose any program as its shell; that one stays."""
    words = shlex.split(command)
    if len(words) != 3 or words[1] not in ("-c", "-lc"):
        return command
    folder, name = posixpath.split(words[0])
    if folder not in _SHELL_FOLDERS or name not in ("bash", "zsh", "sh"):
        return command
    return words[2]


def _file_change(params: Json) -> Request:
    if not params.get("changes"):
        return Request("apply_patch", None, None if params.get("grantRoot") else _accept_or_decline)
    lines = ["*** Begin Patch"]
    for change in params["changes"]:
        kind, content = change["kind"]["type"], change["diff"].removesuffix("\n").split("\n")
        lines.append(f"*** {kind.capitalize()} File: {change['path']}")
        if moved := change["kind"].get("move_path"):
            lines.append(f"*** Move to: {moved}")
        if kind == "add":
            lines += [f"+{line}" for line in content]
        elif kind != "delete":
            lines += content
    given = {"command": "\n".join([*lines, "*** End Patch"])}
    if params.get("grantRoot"):
        given["grantRoot"] = params["grantRoot"]
        return Request("apply_patch", given, _accept_or_decline)
    return Request("apply_patch", given, _accept_or_decline, lasting=[_THESE_FILES])


_PERMISSION_QUESTIONS = ("mcp_tool_call_approval", "skill_mcp_dependency_install")
"""Starts of the ids of Codex's own questions, whose choices give a permission."""


def _questions(params: Json) -> Request:
    ids = {one["question"]: str(one["id"]) for one in params["questions"]}
    asked = [{"question": one["question"], "options": one.get("options") or []} for one in params["questions"]]

    def result(decision: Decision) -> Json:
        answers = decision.answers if decision.allowed else dict.fromkeys(ids, decision.text)
        return {"answers": {ids[question]: {"answers": [answer]} for question, answer in answers.items()}}

    # An answer in the inbox is written to the journal, so it must be no secret.
    is_secret = any(one.get("isSecret") for one in params["questions"])
    is_answerable = len(ids) == len(asked) and not is_secret
    given: dict[str, object] = {"questions": asked}
    if any(id_.startswith(_PERMISSION_QUESTIONS) for id_ in ids.values()):
        given["asks_for_permission"] = True
    return Request(ASKING_TOOL, given, result if is_answerable else None, carries_text=True)


def _permissions(params: Json) -> Request:
    wanted = {name: value for name, value in params["permissions"].items() if value is not None}
    return Request(
        "request_permissions",
        {"permissions": wanted, "reason": params.get("reason"), "until": "the end of this turn"},
        lambda decision: {"permissions": wanted if decision.allowed else {}, "scope": "turn"},
    )


def _elicitation(params: Json) -> Request:
    server, meta = params["serverName"], params.get("_meta") or {}
    message = params.get("message") or params["description"]
    fields = read_form_untrusted(server, message, params["requestedSchema"]) if params["mode"] == "form" else None
    if fields is None:
        return Request(ASKING_TOOL, shown_form(server, message, params.get("requestedSchema"), params.get("url")), None)

    def result(decision: Decision) -> Json:
        if decision.allowed:
            return {"action": "accept", "content": form_content(fields, decision.answers)}
        return {"action": "decline", "content": None}

    if fields:
        return Request(ASKING_TOOL, {"questions": [one.as_question() for one in fields]}, result)
    if meta.get("codex_approval_kind") == "mcp_tool_call" and meta.get("tool_name"):
        return Request(f"mcp__{server}__{meta['tool_name']}", {**(meta.get("tool_params") or {})}, result)
    return Request(f"mcp__{server}", {"question": message, **meta}, result)


_READERS: Mapping[str, Callable[[Json], Request]] = {
    "item/commandExecution/requestApproval": _command,
    FILE_CHANGE: _file_change,
    "item/tool/requestUserInput": _questions,
    "item/permissions/requestApproval": _permissions,
    "mcpServer/elicitation/request": _elicitation,
}
