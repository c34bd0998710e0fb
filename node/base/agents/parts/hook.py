"""Interface of an agent's part ``hook``, which translates between the agent's words and the inner ones.

The inner words for events, fields and tools are Claude Code's, because users' rules have them. The part is loaded at
every tool call, so it must import nothing slow: not even ``json``, ``re``, ``typing`` or ``dataclasses``.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import Any, Literal

    from node.base.agents.parts.prompts import LastingChoice

    Json = dict[str, Any]

WAKE_EXIT_CODE = 2
"""Exit code with which the hook for ``Idle`` brings a message, which is on its standard error."""


class Reply:
    """What the hook tells the agent to do. Its texts are valid Unicode.

    Attributes:
        event: The inner name of the event.
        act: One of the part's ``acts`` for the event, or ``none`` if there is only a context.
        text: The reason, the lessons or the message; never empty.
        tool_input: Input that replaces the call's own, with the answers to a question; or None.
        context: Text for the model, before or after a call; or empty.
        mode: The permission mode after a plan that is allowed; or empty.
        lasting: The value of the lasting choice that a yes comes with; or None.
    """

    def __init__(
        self, event: str, act: str, text: str, tool_input: object, context: str, mode: str, lasting: object = None
    ) -> None:
        self.lasting = lasting
        self.event, self.act, self.text = event, act, text
        self.tool_input, self.context, self.mode = tool_input, context, mode


class HookPart:
    """Translates the agent's events and tool calls, and the replies to them."""

    events: tuple[str, ...]
    """Inner names of the events at which the plugin starts the hook; all others are ignored."""
    acts: Mapping[str, tuple[str, ...]]
    """What the agent can be told to do, by event. Before a call, a missing ``ask`` or ``end_turn`` becomes ``deny``."""
    answers: Literal["beside", "before", ""] = ""
    """The hook for ``PermissionRequest`` waits beside the agent's open dialog, or before the dialog appears."""
    holds_subagent_dialog = False
    """Despite ``beside``, the dialog of a sub-agent may appear only after the hook."""
    ends_hook_with_dialog = False
    """The hook that waits beside a dialog is ended when that closes."""
    takes_context_before_call = False
    """A reply before a call can carry a context. If not, the hook keeps that text for its reply after the call."""
    attaches_files = True
    """It may send the content of a file that a prompt mentions, as ``@.env``."""
    shares_process = False
    """One process has several sessions at a time."""
    join_command = ""
    """Command that, followed by an id, shows a session of that shared process in a terminal."""
    clears_in_process = False
    """A process has one session at a time, and the one after ``/clear`` inherits its claims."""
    quotes_at_stop = False
    """The text of ``continue`` reaches the model as a hook's output. If not, it passes for the user's words."""
    reports_call_folder = False
    """An event's ``cwd`` is the folder that the model chose for the call, not the session's."""
    approves_our_tools = False
    """Its plugin approves all of HiveMesh's tools in advance, so the node asks before one starts work."""
    way_out = ""
    """Tool with which the model ends a loop that starts turns by itself; no pause or limit denies it."""
    hides_end_reason = False
    """Without a person it does not print why ``end_turn`` ended its run, but does print a failed ``SessionEnd``."""
    writes_call_late = False
    """A call and its cost may reach the transcript only while the hook runs, so a limit must wait for them."""
    describes_reason = False
    """At a prompt, the ``description`` of a call is the agent's reason for asking."""
    wake_trouble = "The agent did not take the wake-up."
    """Sentence on why an idle session may not wake up for mail."""

    def read(self, event: str, fields: Json) -> Json | None:
        """Translate the agent's input into the inner words; None ignores it. An error denies a call."""
        return fields

    def encode(self, reply: Reply) -> Json:
        """Write a reply in the agent's form. An agent that does not understand a reply runs the call.

        The default suits a plugin that HiveMesh writes in JavaScript.
        """
        if reply.act == "end_turn":  # An older plugin would run the call after an act that it does not know.
            return {"act": "deny", "ends_turn": True, "text": reply.text, "context": reply.context}
        return {"act": reply.act, "text": reply.text, "context": reply.context}

    def is_interactive(self, fields: Json, environ: Mapping[str, str]) -> bool | None:
        """Tell from the hook's input or environment if a person sits in front of the session; None if unknown."""
        stated = fields.get("interactive")
        return stated if isinstance(stated, bool) else None

    def plan_started_by(self, prompt: str) -> str | None:
        """Recognise the prompt that a yes in the agent's dialog about a plan sends.

        Returns:
            The plan, if it starts in a new session; an empty text for the session's own plan; None for other prompts.
        """
        return None

    def open_dialog(self, report: Json) -> str | None:
        """Return a text that lasts as long as the session's open dialog: empty without one, None if that is unknown."""
        return "open" if self.ends_hook_with_dialog and report["interactive"] else None

    def show_end(self, notice: str) -> Json:
        """Return the fields of a reply that show the person why the gate has ended the turn."""
        return {}

    def show_prompt(self, prompt: str) -> Json:
        """Return further fields of the reply to a prompt, which show the person a message that the agent hides."""
        return {}

    def lasting_choices(
        self, suggestions: Sequence[Mapping[str, Any]], cwd: str, *, sandboxed: bool
    ) -> Sequence[LastingChoice]:
        """Read the lasting choices that the event of a prompt suggests; only the node calls this."""
        return ()

    def is_headless(self, words: Sequence[str]) -> bool:
        """Tell from the arguments of the agent's process that it runs without a person."""
        return False

    def recognises(self, fields: Json) -> bool:
        """Tell that an input is this agent's, for a hook that was set up by hand without ``--agent``."""
        return False

    def find_silent_run(self, parents: Sequence[int]) -> int:
        """Return the hook's parent that is a run without a person and hides why its prompt is refused; else 0."""
        return 0

    def provider(self, environ: Mapping[str, str], cwd: str, transcript: str) -> object:
        """Return the facts that identify a session's login and model provider; None if they are unknown.

        Lessons are distilled from a session only by the provider that has seen it already.
        """
        return None

    def instruction_files(self, top: str, transcript: str) -> list[str]:
        """List the files with exported lessons that a session in a work tree loads by itself. Blocks."""
        return []

    def can(self, event: str, act: str) -> bool:
        """Check that the agent obeys an act at an event."""
        return act in self.acts.get(event, ())

    def has_dialog(self, interactive: bool | None, mode: str) -> bool:
        """Check that the gate can ask in a session's own dialog; else its question waits in the inbox."""
        return self.can("PreToolUse", "ask") and interactive is not False and mode != "dontAsk"

    def reply(
        self,
        event: str,
        act: str,
        text: str = "",
        tool_input: object = None,
        context: str = "",
        mode: str = "",
        lasting: object = None,
    ) -> Json | None:
        """Build the JSON for an act; None if the hook must print nothing."""
        # Codex ignores a denial whose reason is empty or has half a surrogate pair.
        text = _encodable(text) or f"HiveMesh: {act}."
        if not self.can(event, act):
            act = "deny" if event == "PreToolUse" and act in ("ask", "end_turn") else "none"
        if event not in ("PreToolUse", "PostToolUse", "PostToolUseFailure"):
            context = ""
        if act == "none" and not context:
            return None
        return self.encode(Reply(event, act, text, tool_input, _encodable(context), mode, lasting))


def common_form(reply: Reply) -> Json:
    """Write a reply in the form that Claude Code introduced, as far as other agents have adopted it."""
    if reply.act in ("stop", "continue"):
        return {"decision": "block", "reason": reply.text}
    fields: Json = {"hookEventName": reply.event}
    if reply.act == "teach":
        fields["additionalContext"] = reply.text
    elif reply.event == "PermissionRequest":
        fields["decision"] = (
            {"behavior": "allow"} if reply.act == "allow" else {"behavior": "deny", "message": reply.text}
        )
    elif reply.act != "none":
        verdict = "deny" if reply.act == "end_turn" else reply.act
        fields.update(permissionDecision=verdict, permissionDecisionReason=reply.text)
    if reply.context:
        fields["additionalContext"] = reply.context
    return {"hookSpecificOutput": fields}


def _encodable(text: str) -> str:
    return text.encode(errors="replace").decode().strip()
