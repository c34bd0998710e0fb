"""Reply table: the JSON with which a hook tells each agent to do something.

An agent that does not understand a reply runs the command, so a wrong field opens the gate. Codex, for example, ignores
``ask``, and a denial with any further field. Every cell is tested against the real agents, in the versions of TESTED.
These need the same replies, and a hook's input does not name the version.
"""

from __future__ import annotations

from node.hooks.protocol import (
    AFTER_CALL,
    CLAUDE,
    CODEX,
    PERMISSION_REQUEST,
    PRE_TOOL_USE,
    SESSION_START,
    STOP,
    USER_PROMPT,
)

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    Json = dict[str, object]

TESTED = {CLAUDE: ("2.1.332", "2.1.357"), CODEX: ("0.171.0", "0.177.3")}
WAKE_EXIT_CODE = 2
"""Exit code with which a background hook of Claude Code starts a turn; its standard error is the message."""


def _specific(event: str, **fields: object) -> Json:
    return {"hookSpecificOutput": {"hookEventName": event, **fields}}


def _before_call(verdict: str) -> Callable[[str, object], Json]:
    return lambda text, _: _specific(PRE_TOOL_USE, permissionDecision=verdict, permissionDecisionReason=text)


def _allow_prompt(_: str, tool_input: object, **more: object) -> Json:
    return _specific(
        PERMISSION_REQUEST,
        decision={"behavior": "allow", **({"updatedInput": tool_input} if tool_input else {}), **more},
    )


def _deny_prompt(text: str, _: object) -> Json:
    return _specific(PERMISSION_REQUEST, decision={"behavior": "deny", "message": text})


REPLIES: dict[tuple[str, str, str], Callable[[str, object], Json]] = {
    (CLAUDE, SESSION_START, "teach"): lambda text, _: _specific(SESSION_START, additionalContext=text),
    (CLAUDE, USER_PROMPT, "teach"): lambda text, _: _specific(USER_PROMPT, additionalContext=text),
    (CLAUDE, SESSION_START, "stop"): lambda text, _: {"systemMessage": text},
    (CLAUDE, USER_PROMPT, "stop"): lambda text, _: {"decision": "block", "reason": text},
    (CLAUDE, PRE_TOOL_USE, "deny"): _before_call("deny"),
    (CLAUDE, PRE_TOOL_USE, "end_turn"): lambda text, _: {
        **_before_call("deny")(text, None),
        "continue": False,
        "stopReason": text,
    },
    (CLAUDE, PRE_TOOL_USE, "ask"): _before_call("ask"),
    (CLAUDE, PRE_TOOL_USE, "allow"): _before_call("allow"),
    (CLAUDE, PERMISSION_REQUEST, "deny"): _deny_prompt,
    (CLAUDE, PERMISSION_REQUEST, "allow"): _allow_prompt,
    (CLAUDE, STOP, "continue"): lambda text, _: _specific(STOP, additionalContext=text),
    (CODEX, SESSION_START, "teach"): lambda text, _: _specific(SESSION_START, additionalContext=text),
    (CODEX, USER_PROMPT, "teach"): lambda text, _: _specific(USER_PROMPT, additionalContext=text),
    (CODEX, USER_PROMPT, "stop"): lambda text, _: {"decision": "block", "reason": text},
    (CODEX, PRE_TOOL_USE, "deny"): _before_call("deny"),
    (CODEX, PRE_TOOL_USE, "end_turn"): _before_call("deny"),
    (CODEX, PRE_TOOL_USE, "ask"): _before_call("deny"),
    (CODEX, PERMISSION_REQUEST, "deny"): _deny_prompt,
    (CODEX, PERMISSION_REQUEST, "allow"): lambda text, _: _allow_prompt(text, None),
    (CODEX, PERMISSION_REQUEST, "advise"): lambda text, _: {"systemMessage": text},
    (CODEX, STOP, "continue"): lambda text, _: {"decision": "block", "reason": text},
}
"""Builder of the reply from a text and a tool's new input, by agent, event and act."""


def build_reply(
    agent: str, event: str, act: str, text: str = "", tool_input: object = None, context: str = "", mode: str = ""
) -> Json | None:
    """Build the reply for an act, around a call with a context for the model, and for a plan with the next mode; None
    if the hook must print nothing.
    """
    build = REPLIES.get((agent, event, act))
    # Codex ignores a denial whose reason is empty or has half a surrogate pair.
    reply = None if build is None else build(_encodable(text) or f"HiveMesh: {act}.", tool_input)
    if mode and (agent, event, act) == (CLAUDE, PERMISSION_REQUEST, "allow"):
        return _allow_prompt(
            text, tool_input, updatedPermissions=[{"type": "setMode", "mode": mode, "destination": "session"}]
        )
    if not context or event not in (PRE_TOOL_USE, *AFTER_CALL):
        return reply
    reply = reply or _specific(event)
    specific = reply["hookSpecificOutput"]
    assert isinstance(specific, dict)
    specific["additionalContext"] = _encodable(context)
    return reply


def _encodable(text: str) -> str:
    return text.encode(errors="replace").decode().strip()
