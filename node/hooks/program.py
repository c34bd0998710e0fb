"""The hook program: reads an agent's event, decides about a tool call by the gate, and reports to the node.

It runs at every tool call, so it imports only the standard library, and of that nothing slow. Its verdicts do not
depend on the node. A call that cannot be checked asks, whatever the cause: plugins before 0.5.0 run a call whose hook
fails, and later ones block it.
"""

from __future__ import annotations

import os
import select
import sys
import time

from node.base.agents.parts.hook import WAKE_EXIT_CODE, HookPart
from node.base.agents.registry import DEFAULT, find_hook, hook_of
from node.base.home.paths import Home, control_address, find_home
from node.base.system.fast_json import dumps
from node.hooks.client import NODE_S, NodeClient
from node.hooks.last_event import note_heard
from node.hooks.marks import is_marked
from node.hooks.protocol import (
    AFTER_CALL,
    ASK_AGAIN,
    BEFORE_DENIAL,
    BY_OWN_RULES,
    CONSULT,
    COUNT,
    DIALOG_WAIT,
    IDLE,
    LESSONS_FILE,
    LISTEN,
    MISSED_COUNT,
    NOT_SAVED,
    OPEN_CALLS,
    PERMISSION_REQUEST,
    PRE_TOOL_USE,
    PROBE_SESSION,
    SESSION_END,
    SESSION_START,
    STOP,
    SUBAGENT_START,
    TEXT_CHARS_MAX,
    TRIAL_COMMAND,
    TRIGGERED,
    TRIGGERS_FILE,
    UNCOUNTED,
    USER_PROMPT,
    WAS_UNCOUNTED,
    WITHIN_LIMITS,
    hooks_address,
)
from node.hooks.report import ELICITATION, parse_object_untrusted, recognise_agent, report_fields, text_of
from node.hooks.watchdog import Watchdog

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any, NoReturn

    from node.hooks.gate.call import Call
    from node.hooks.gate.pauses import Count
    from node.hooks.save_before_call import BeforeCall

INPUT_BYTES_MAX = 16 << 20
"""Bytes of an agent's input that are parsed; a larger tool call asks, another event is dropped."""
INPUT_S = 0.2
"""Seconds of silence on the standard input after which an incomplete input counts as unreadable."""
REPLY_S = 0.2
"""Seconds that the node has for a reply without which the agent can go on."""
GATE_S = 2.0
"""Seconds that the node has for its advice or answer to a call, such as an earlier yes."""
LESSONS_S = 1.0
"""Seconds that the node has to take a question for lessons; then the call goes on without them."""
CONSULT_S = 4.0
"""Seconds that the node has when a hook consults it; then the call goes on with the gate's own verdict."""
RECONNECT_S = 2.0
"""Seconds between the attempts of an idle session's hook to reach a node that is down."""
REPORTS_MAX = 100
"""Times that one prompt is reported to a node which then goes away; after them it is left to the agent's dialog."""
_FOREVER = float("inf")
_STOPS = {SESSION_START: "stop", USER_PROMPT: "stop", PRE_TOOL_USE: "deny"}
"""Act that keeps a session from going on, by event."""
_TURN_ENDS = (USER_PROMPT, STOP, SESSION_END, "StopFailure", "SubagentStop", "Interrupt")
_IN_INBOX = (
    "A person must allow this call first: it waits in `hivemesh inbox`. "
    "Tell your user, and repeat exactly this call after their yes."
)
_NO_NODE = (
    "A person must allow this call first, and HiveMesh's node does not answer. "
    "Tell your user to run `hivemesh up -d`; the call then waits in `hivemesh inbox`."
)
_SAVING_FAILED = "HiveMesh could not save what this call discards."
_TOO_LARGE = "A person must allow this call first, and it is too large to show. Split it into smaller calls."


def _parse_options(words: Sequence[str]) -> dict[str, str]:
    """Parse the hook's arguments into values by option; the first other word is the ``event``."""
    options: dict[str, str] = {}
    left = iter(words)
    for word in left:
        name, equals, value = word.partition("=")
        if name in ("--agent", "--home"):
            options[name] = value if equals else next(left, "")
        elif not word.startswith("-"):
            options.setdefault("event", word)
    return options


def _read_input() -> tuple[dict[str, Any] | None, bytes]:
    """Read the agent's JSON object without waiting for the end of the input; returns it or None, and the
    first bytes.
    """
    pieces, size = [], 0
    while select.select([0], [], [], INPUT_S)[0] and (piece := os.read(0, 1 << 20)):
        size += len(piece)
        if size > INPUT_BYTES_MAX:
            continue  # An agent that cannot write all its input takes the hook for failed.
        pieces.append(piece)
        if len(pieces) == 1 and (fields := parse_object_untrusted(piece)) is not None:
            return fields, piece
    return parse_object_untrusted(b"".join(pieces)) if len(pieces) > 1 else None, pieces[0] if pieces else b""


def _never_had_rules(home: Home) -> bool:
    """Tell a new, removed or older home, where the default rules hold, from one whose compiled rules are lost."""
    if os.path.lexists(f"{home.gate_dir}/rules.json") or os.path.lexists(f"{home.data_dir}/journal.db"):
        return False
    try:
        with open(f"{home.config_dir}/config.toml", "rb") as file:
            settings = b" ".join(line.partition(b"#")[0] for line in file).replace(b"\0", b"")
    except FileNotFoundError:
        return True
    return b"rules" not in settings and b"danger" not in settings


def lock_session(folder: str, session: str) -> bool:
    """Lock a session's byte of a shared, empty file until this process ends; returns False if that is not possible."""
    import fcntl

    from node.base.storage.checksummed import digest

    try:
        handle = os.open(f"{folder}/idle.lock", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
        fcntl.lockf(handle, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, int(digest(session)[:7], 16))
    except OSError:
        return False
    return True


def _write(descriptor: int, text: str) -> None:
    data = text.encode(errors="replace")
    while data:
        select.select([], [descriptor], [])
        data = data[os.write(descriptor, data) :]


class Hook:
    """One call of the hook; a method that prints a reply ends the process.

    Args:
        words: ``EVENT [--agent NAME] [--home DIR]``; other options are ignored.
    """

    _dry = False
    """The hook writes nothing into its home."""
    _notice = ""
    """For the agent of a session that came from another machine."""
    _context = ""
    """From the node, for the model's next request."""
    _is_task = False
    _missed_count: dict[str, Any] | None = None
    """The count that a limit lacked at the last decision."""
    _was_uncounted = False
    _saving: BeforeCall | None = None
    _call: Call | None = None
    _settled: tuple[str, str, object] | None = None
    """The reply that holds even if the hook fails while it saves."""

    def __init__(self, words: Sequence[str]) -> None:
        options = _parse_options(words)
        self._event = options.get("event", "")
        self._agent = options.get("--agent", "")
        self._home = find_home(options.get("--home"), os.environ)
        self._compiled: dict[str, Any] | None = None
        self._node = NodeClient(hooks_address(control_address(self._home)))
        self._watchdog = Watchdog(self.give_up)
        self._fields: dict[str, Any] = {}
        self._unsaved: dict[str, str] = {}  # The question about a deletion without a copy.
        self._report: dict[str, Any] = {"at_ms": time.time_ns() // 1_000_000}

    @property
    def _part(self) -> HookPart:
        return hook_of(self._agent)

    def run(self) -> NoReturn:
        """Handle the event and end the process."""
        sys.excepthook = lambda kind, *_: self.give_up(f"the hook failed with {kind.__name__}")
        self._watchdog.start()
        self._handle()
        os._exit(0)

    def _handle(self) -> None:
        fields, head = _read_input()
        if self._agent and find_hook(self._agent) is None:
            # A reply in another agent's form would be ignored. Exit code 2 blocks a call in all that are known.
            _write(2, f"HiveMesh has no hook for the agent {self._agent[:40]!r}.\n")
            os._exit(2 if self._event == PRE_TOOL_USE else 1)
        if fields is None:
            if self._agent or head.lstrip().startswith(b"{"):
                self.give_up(f"its description is not JSON of at most {INPUT_BYTES_MAX >> 20} MiB")
            return
        self._agent = self._agent or recognise_agent(fields)
        if self._event == LISTEN:
            self._watchdog.stop()
            from node.hooks.mod_listener import run_listener

            outcome = {name: text_of(fields, name)[:1_000] for name in ("failed", "done", "output")}
            run_listener(self._home, self._agent, **outcome)
            return
        if self._event not in self._part.events or (fields := self._part.read(self._event, fields)) is None:
            return
        self._fields = fields
        self._report.update(
            report_fields(fields),
            agent=self._agent,
            name=self._event,
            interactive=self._part.is_interactive(fields, os.environ),
        )
        if self._event == IDLE:
            self._report["reason"] = text_of(fields, "hook_event_name")[:64]
        if self._report["session"] == PROBE_SESSION:
            self._dry, self._node = True, NodeClient("")
        self._dry = self._dry or not os.path.isdir(self._home.data_dir)
        if not self._dry and self._event != IDLE:
            note_heard(self._home, self._agent, self._event)
        if self._event in _STOPS:
            from node.hooks.moved_session import read_moved

            refusal, self._notice = read_moved(self._home.gate_dir, self._agent, self._report["session"])
            if refusal:
                self._refuse(refusal)
        if self._event in _TURN_ENDS and self._has_open_calls():
            from node.hooks.undo.markers import drop_markers

            drop_markers(self._home.undo_dir, self._report, with_subagents=self._event == SESSION_END)
        handlers = {
            SESSION_START: self._teach,
            USER_PROMPT: self._teach,
            SUBAGENT_START: self._teach_subagent,
            PRE_TOOL_USE: self._before_call,
            PERMISSION_REQUEST: self._at_prompt,
            ELICITATION: self._at_server_question,
            STOP: self._at_stop,
            SESSION_END: self._at_end,
            IDLE: self._while_idle,
            "Interrupt": self._at_interrupt,
            **dict.fromkeys(AFTER_CALL, self._after_call),
        }
        handlers.get(self._event, self._tell)()

    def give_up(self, why: str) -> NoReturn:
        """End a hook that cannot do its work: a tool call asks, or is denied if it cannot; all else goes on."""
        if self._settled:
            self._reply(*self._settled)
        if decision := self._report.get("decision"):
            self._reply(decision["verdict"] if self._event == PRE_TOOL_USE else "none", decision["reason"])
        act = "ask"
        if not self._agent:  # It may be one that ignores a question.
            self._agent, act = DEFAULT, "deny" if self._event == PRE_TOOL_USE else "none"
        self._reply(act, f"HiveMesh could not check this call: {why}.")

    def _reply(
        self, act: str, text: str = "", tool_input: object = None, mode: str = "", lasting: object = None
    ) -> NoReturn:
        self._watchdog.stop()
        if self._event == PRE_TOOL_USE and act == "deny" and self._report.get("decision", {}).get("ends_turn"):
            act = "end_turn"
        if self._context and self._event == PRE_TOOL_USE and not self._part.takes_context_before_call:
            text = self._move_context(act, text)
        try:
            reply = self._part.reply(self._event, act, text, tool_input, self._context, mode, lasting) or {}
            if self._event == USER_PROMPT:
                reply |= self._part.show_prompt(self._report.get("text", ""))
            if act == "end_turn" and self._report["interactive"] and (notice := self._report["decision"].get("notice")):
                reply |= self._part.show_end(notice)
            if reply:
                _write(1, dumps(reply) + "\n")
            is_hidden = act == "end_turn" and self._part.hides_end_reason and self._report["interactive"] is False
            if is_hidden and not self._dry:
                from node.hooks.stop_reason import keep_reason

                keep_reason(self._home.gate_dir, self._report["session"], text)
        finally:
            os._exit(0)

    def _move_context(self, act: str, text: str) -> str:
        """Add the context to a denial's text, or keep it until the call has ended; returns the text."""
        context, self._context = self._context, ""
        if act not in ("none", "allow"):
            return f"{text}\n\n{context}"
        if not self._dry:
            from node.hooks.late_context import keep_context

            keep_context(self._home.gate_dir, self._report["session"], self._report["subagent"], context)
        return text

    def _refuse(self, refusal: str) -> NoReturn:
        """Stop a session that another machine has; the node learns that its copy is open."""
        if self._event == SESSION_START:
            self._node.tell(self._report)
        self._reply(_STOPS[self._event], refusal)

    def _tell(self) -> None:
        self._node.tell(self._report)
        self._spool()

    def _has_brakes(self) -> bool:
        return any(os.path.lexists(f"{self._home.gate_dir}/{name}.json") for name in ("pauses", "limits"))

    def _at_interrupt(self) -> None:
        """Tell the person why the node has interrupted the turn, since no denial may be on the screen."""
        self._tell()
        if self._part.can(self._event, "advise") and self._has_brakes():
            from node.hooks.gate.pauses import halt_notice

            if notice := halt_notice(self._home.gate_dir, self._agent, self._report["session"], self._report["cwd"]):
                self._reply("advise", notice)

    def _teach(self) -> None:
        gate_dir = self._home.gate_dir
        if self._event == USER_PROMPT and self._has_brakes():
            from node.hooks.gate.pauses import prompt_refusal
            from node.hooks.stop_reason import tell_silent_run

            session, headless = self._report["session"], self._report["interactive"] is False
            silent_run = self._part.find_silent_run(self._node.parents.pids)
            headless = headless or bool(silent_run)
            if refusal := prompt_refusal(gate_dir, self._agent, session, self._report["cwd"], headless=headless):
                if silent_run:
                    tell_silent_run(silent_run, refusal)
                self._reply("stop", refusal)
        if self._event == USER_PROMPT:
            self._check_attachments()
            self._check_plan()
        lessons = self._lessons()
        # The notes of other machines must be in place before Claude Code reads them.
        more_s = GATE_S if self._event == SESSION_START and os.path.lexists(f"{gate_dir}/memory") else 0
        if more_s:
            self._watchdog.stop()
        text = text_of(self._node.ask(self._report, taken_s=NODE_S + more_s, wait_s=REPLY_S + more_s) or {}, "text")
        text = f"{text}\n\n{lessons}".strip()
        if self._event == SESSION_START and not self._dry:
            from node.hooks.gate.check import meet

            self._note_provider()
            meet(self._home.gate_dir, self._agent, self._report["session"], self._report["cwd"])
            text = f"{self._notice}\n\n{text}".strip()
        self._reply("teach" if text else "none", text)

    def _has_lessons(self) -> bool:
        return not self._dry and os.path.lexists(f"{self._home.gate_dir}/{LESSONS_FILE}")

    def _lessons(self) -> str:
        """Return the lessons that the conversation lacks, and name them in the report, for the node's counts."""
        # Even without lessons, an emptied context must be noted as having none.
        is_emptied = self._report["reason"] in ("clear", "compact") and not self._dry
        if self._report["subagent"] or not (self._has_lessons() or is_emptied):
            return ""
        self._watchdog.stop()  # Git may run, with a time limit of its own.
        from node.hooks.lessons import for_conversation

        text, lessons = for_conversation(self._home.gate_dir, self._report)
        self._report["lessons"] = " ".join(lessons)
        return text

    def _teach_subagent(self) -> None:
        self._tell()
        if self._part.can(SUBAGENT_START, "teach") and self._has_lessons():
            self._watchdog.stop()
            from node.hooks.lessons import for_subagent

            if lessons := for_subagent(self._home.gate_dir, self._report["cwd"]):
                self._reply("teach", lessons)

    def _check_attachments(self) -> None:
        """Refuse a prompt by which the agent would send a denied file."""
        prompt = text_of(self._fields, "prompt")  # The report has only its start.
        if not self._part.attaches_files or not ("@" in prompt or "<file name=" in prompt):
            return
        from node.hooks.gate.compiled import read_compiled
        from node.hooks.gate.mentions import attachment_refusal

        gate_dir = self._home.gate_dir
        refusal = attachment_refusal(
            gate_dir,
            read_compiled(gate_dir),
            prompt,
            agent=self._agent,
            session=self._report["session"],
            cwd=self._report["cwd"] or os.getcwd(),
        )
        if refusal and self._part.can(USER_PROMPT, "stop"):
            self._reply("stop", refusal)

    def _check_plan(self) -> None:
        """Refuse the prompt by which a forgotten dialog would start an approved plan again."""
        plan = self._part.plan_started_by(text_of(self._fields, "prompt"))
        if plan is None:
            return
        from node.hooks.approved_plans import REFUSAL, take_approval

        if take_approval(self._home.gate_dir, self._report["session"], plan):
            self._reply("stop", REFUSAL)

    def _note_provider(self) -> None:
        from node.hooks.provider import note_provider, provider_hash

        report = self._report
        provider = provider_hash(self._agent, os.environ, report["cwd"], report["transcript"])
        is_new = report["reason"] in ("", "startup", "clear")
        note_provider(self._home.gate_dir, self._agent, report["session"], provider, is_new=is_new)

    def _lock_session(self) -> bool:
        return not self._dry and lock_session(self._home.gate_dir, self._report["session"])

    def _spool(self) -> None:
        if (
            self._event == PRE_TOOL_USE
            and not self._node.reached
            and not self._dry
            and self._report["decision"]["verdict"] != "none"
        ):
            from node.hooks.spool import spool_decision

            spool_decision(self._home.gate_dir, self._report)

    def _ask(self, taken_s: float, wait_s: float, **changes: str) -> dict[str, Any]:
        self._watchdog.stop()
        return self._node.ask(self._report | changes, taken_s=taken_s, wait_s=wait_s) or {}

    def _decide(self) -> tuple[str, str]:
        """Ask the gate and add its decision to the report; returns the verdict and its reason."""
        from node.hooks.gate.check import check_call
        from node.hooks.gate.compiled import compile_rules, read_compiled

        report, gate_dir, tool_input = self._report, self._home.gate_dir, self._fields.get("tool_input")
        if not report["tool"]:
            self.give_up("it names no tool")
        self._compiled = read_compiled(gate_dir)
        if self._compiled is None and _never_had_rules(self._home):
            self._compiled = compile_rules((), protected=[self._home.data_dir])
        self._missed_count = None

        def check(count: Count) -> dict[str, Any]:
            return check_call(
                gate_dir,
                self._compiled,
                agent=self._agent,
                session=report["session"],
                cwd=report["cwd"] or os.getcwd(),
                tool=report["tool"],
                tool_input=tool_input,
                remember=not self._dry,
                count=count,
                task=self._is_task,
                claims=not self._is_task and not self._dry,
                on_read=self._take_call,
            )

        decision = check(self._count)
        report["decision"] = {
            name: value[:TEXT_CHARS_MAX] if isinstance(value, str) else value for name, value in decision.items()
        }
        if self._missed_count and decision["verdict"] == "ask":
            report["decision"][MISSED_COUNT] = self._missed_count
            report["decision"][WITHIN_LIMITS] = check(lambda lines, project: [])
            report["decision"][UNCOUNTED] = self._was_uncounted = True
        return text_of(decision, "verdict"), text_of(decision, "reason")

    def _take_call(self, call: Call) -> None:
        """Keep the call as the gate has read it, and add what only the agent's table of tools knows."""
        self._call = call
        call.tools.update(name.lower() for name in self._fields.get("tool_aliases", ()))
        if self._fields.get("is_harmless"):
            call.changes = False

    def _count(self, lines: list[dict[str, Any]], project: str | None) -> list[dict[str, Any]]:
        from node.hooks.count_before_limit import count_by_node

        self._watchdog.stop()
        reached = count_by_node(self._node, self._home.gate_dir, self._report, lines, project)
        self._note_count(lines, project, reached)
        return reached

    def _note_count(self, lines: list[dict[str, Any]], project: str | None, reached: list[dict[str, Any]]) -> None:
        if any("scope" not in limit for limit in reached):
            self._missed_count = {"lines": [line["text"] for line in lines], "project": project}

    def _setting(self, name: str, default: object) -> Any:
        """Return a setting for the hook from the file of the rules, after a decision."""
        return ((self._compiled or {}).get("hook") or {}).get(name, default)

    def _is_marked(self) -> bool:
        return is_marked(self._home.gate_dir, self._agent, self._report["session"])

    def _consult(self) -> dict[str, Any]:
        """Get the node's context for the model; returns the fields with which it would change the gate's decision."""
        reply = self._ask(CONSULT_S, CONSULT_S, name=CONSULT, reason=self._event)
        self._context, self._node.reached = text_of(reply, "context"), False
        fields = reply.get("tool_input")
        return {
            **(fields if isinstance(fields, dict) else {}),
            "verdict": text_of(reply, "verdict"),
            "reason": text_of(reply, "text"),
        }

    def _decide_with_node(self) -> tuple[str, str]:
        """Ask the gate, and the node if the gate or a mark demands that; the node can only make the verdict
        stricter.
        """
        self._decide()
        if self._report["decision"].get("ends_at_prompt") and self._has_pause_ended():
            self._decide()
        return self._with_node()

    def _has_pause_ended(self) -> bool:
        """Wait for the node, which may still be reading the prompt that has begun this turn."""
        reply = self._ask(GATE_S, CONSULT_S, name=BEFORE_DENIAL)
        self._node.reached = False
        return reply.get("verdict") == ASK_AGAIN

    def _with_node(self) -> tuple[str, str]:
        decision = self._report["decision"]
        if decision.get("consult") or self._is_marked():
            found = self._consult()
            if found["verdict"] in ("ask", "deny") and decision["verdict"] != "deny":
                decision.update(found, confidence=1.0)
                decision.pop(BY_OWN_RULES, None)
                decision.pop(UNCOUNTED, None)
        return decision["verdict"], decision["reason"]

    def _add_lessons(self) -> None:
        """Add to the model's context the accepted lessons that are about this call."""
        if self._dry or not os.path.lexists(path := f"{self._home.gate_dir}/{TRIGGERS_FILE}"):
            return
        from node.base.storage.checksummed import read_object
        from node.hooks.triggers import triggered

        if keys := triggered(read_object(path) or {}, self._event, self._fields):
            reply = self._ask(LESSONS_S, GATE_S, name=TRIGGERED, reason=self._event, text=" ".join(keys))
            self._context, self._node.reached = f"{self._context}\n\n{text_of(reply, 'context')}".strip(), False

    def _has_open_calls(self) -> bool:
        try:
            return not self._dry and bool(os.listdir(f"{self._home.undo_dir}/{OPEN_CALLS}"))
        except OSError:
            return False

    def _record_changes(self) -> str:
        """Take the snapshot after a call that had one before it; returns a text for the model."""
        from node.hooks.undo.markers import find_marker

        if not (marker := find_marker(self._home.undo_dir, self._report)):
            return ""
        self._watchdog.stop()
        from node.base.projects.work_tree import use_node_git
        from node.hooks.save_before_call import after_call

        use_node_git(self._home.gate_dir)
        return after_call(self._home, self._report, marker, self._fields.get("duration_ms"))

    def _after_call(self) -> None:
        told = self._record_changes() if self._has_open_calls() else ""
        if not self._part.takes_context_before_call and not self._dry:
            from node.hooks.late_context import take_context

            kept = take_context(self._home.gate_dir, self._report["session"], self._report["subagent"])
            told = f"{kept}\n\n{told}".strip()
        if self._is_marked():
            self._consult()
        self._context = f"{self._context}\n\n{told}".strip()
        self._add_lessons()
        self._tell()
        self._reply("none")

    def _is_trial(self) -> bool:
        tool_input = self._fields.get("tool_input")
        return isinstance(tool_input, dict) and text_of(tool_input, "command").startswith(TRIAL_COMMAND)

    def _deny_trial(self) -> tuple[str, str]:
        from node.hooks.gate.decide import outcome

        why = "it is the test of `hivemesh doctor`, which has now passed. Do not try it in another way."
        decision = self._report["decision"]
        decision.update(outcome("deny", None, [("denial-test", why)], why), confidence=1.0)
        return decision["verdict"], decision["reason"]

    def _before_call(self) -> None:
        verdict, reason = self._decide_with_node()
        if verdict != "deny" and self._is_trial():
            verdict, reason = self._deny_trial()
        if verdict == "none" and "hivemesh__" in self._report["tool"]:
            from node.hooks.mcp.tools import verdict_in_advance

            given, mode = self._fields.get("tool_input"), self._fields.get("permission_mode")
            verdict, reason = verdict_in_advance(self._report["tool"], given, mode)
        told = self._save((verdict, reason, None)) if verdict != "deny" else ""
        if self._unsaved:
            verdict, reason = self._ask_about_unsaved()
        has_dialog = self._part.has_dialog(self._report["interactive"], self._report["mode"])
        # HiveMesh's mod comes back with a question whose dialog another mod would skip.
        if question := text_of(self._fields, "lifted_question"):
            has_dialog = False
            if verdict in ("none", "allow"):
                verdict, reason = "ask", question
                self._report["decision"].update(verdict=verdict, reason=reason)
        if verdict == "ask" and not has_dialog:
            verdict, reason = self._hold(reason)
        else:
            if verdict != "deny":
                self._add_lessons()
            self._note_for_prompt(verdict, reason)
            self._tell()
        if verdict != "deny":
            self._context = f"{self._context}\n\n{told}".strip()
        elif self._saving:
            self._saving.withdraw()
        self._reply(verdict, reason)

    def _note_for_prompt(self, verdict: str, reason: str) -> None:
        """Leave the causes of a question that the hook of its prompt cannot find by itself."""
        if self._dry or not (self._was_uncounted or self._unsaved):
            return
        from node.hooks.unsaved import ASKED, write_note

        if self._was_uncounted:
            write_note(self._home.gate_dir, UNCOUNTED, self._report, reason)
        if self._unsaved and verdict == "ask":
            write_note(self._home.gate_dir, ASKED, self._report, **self._unsaved)

    def _hold(self, reason: str) -> tuple[str, str]:
        """Deny a call until a person allows it in the inbox, since its agent has no dialog."""
        if not self._report["complete"]:
            self._tell()
            return "deny", f"{reason} {_TOO_LARGE}"
        reply = self._ask(GATE_S, GATE_S)
        self._spool()
        if not reply and not self._dry:
            from node.hooks.kept_requests import keep_request

            keep_request(self._home.gate_dir, self._report)
        if reply.get("verdict") == "allow":
            return "allow", "HiveMesh: a person allowed this call once."
        return "deny", f"{reason} {text_of(reply, 'text') or (_IN_INBOX if self._node.reached else _NO_NODE)}"

    def _discarding_call(self) -> Call | None:
        """Return the call if it may discard work; in a sandbox the hook can write nothing, and the tree is a copy."""
        return self._call if self._call and not self._dry and self._call.may_discard() else None

    def _save(self, reply: tuple[str, str, object]) -> str:
        """Save what the call may destroy, and note if a person must decide; returns a text for the model."""
        if not self._call or self._dry or not self._call.may_change_files():
            return ""
        self._settled = ("ask", _SAVING_FAILED, None) if self._call.may_discard() else reply
        self._watchdog.stop()  # Saving has a time limit of its own.
        from node.hooks.save_before_call import BeforeCall

        waived = [rule["path"] for rule in (self._compiled or {}).get("waivers", ()) if rule["danger"] == NOT_SAVED]
        settings, is_allowed = self._setting("undo", {}), self._event == PERMISSION_REQUEST
        self._saving = BeforeCall(self._home, self._call, self._report, settings, waived=waived, is_allowed=is_allowed)
        told, self._unsaved = self._saving.save()
        if not self._unsaved:
            self._settled = None
        return told

    def _ask_about_unsaved(self) -> tuple[str, str]:
        """Treat a deletion without a copy as a dangerous call."""
        from node.hooks.gate.always_allow import folder_waiver
        from node.hooks.gate.decide import WAIVER_HINT, outcome

        decision, why, folder = self._report["decision"], self._unsaved["text"], self._unsaved.get("folder", "")
        asking = outcome((self._compiled or {}).get("danger", "ask"), "danger", [(NOT_SAVED, why)], why)
        if decision["verdict"] == asking["verdict"]:
            asking = {"reason": f"{decision['reason']} Also, {why}", "because": decision["because"] + asking["because"]}
        elif folder and folder.isprintable() and "'" not in folder:
            asking[NOT_SAVED] = folder
            asking["reason"] += f"{WAIVER_HINT}hivemesh rule add '{folder_waiver(folder)}'"
        decision.update(asking, confidence=1.0)
        self._settled = None
        decision.pop(BY_OWN_RULES, None)
        decision.pop(UNCOUNTED, None)
        return decision["verdict"], decision["reason"]

    def _judge_prompt(self) -> None:
        """Decide about the call of a prompt, and reply if that needs no person."""
        verdict, reason = self._decide()
        gate_dir = self._home.gate_dir
        if verdict != "deny" and (self._discarding_call() or os.path.lexists(f"{gate_dir}/{UNCOUNTED}")):
            from node.hooks.unsaved import asked_about

            self._was_uncounted |= bool(asked_about(gate_dir, self._report, UNCOUNTED))
            self._unsaved = self._unsaved or asked_about(gate_dir, self._report)
            if self._unsaved:  # No accepted line may answer that question.
                verdict, reason = self._ask_about_unsaved()
        # A prompt about a claim is for a person, never for evidence or a model.
        if self._report["decision"].get("consult"):
            verdict, reason = self._with_node()
        if self._was_uncounted:
            self._report["decision"][WAS_UNCOUNTED] = True
        # If an agent had the allow before the call and still asks, its own settings or a question demand a person.
        may_allow = not self._part.can(PRE_TOOL_USE, "allow") and not self._was_uncounted
        if verdict == "deny" or (verdict == "allow" and may_allow):
            self._reply(verdict, reason)

    def _at_prompt(self) -> None:
        self._judge_prompt()
        if self._report["interactive"] is False:
            return
        # A node that wakes up must get a decision with a count.
        reply = {} if self._missed_count and self._open_dialog() else self._ask_at_prompt()
        for _ in range(REPORTS_MAX):
            if reply.get("verdict") == "allow" and not self._unsaved:
                # Files may have changed while the prompt waited. If they have no copy now, it asks again.
                self._save(("allow", text_of(reply, "text"), reply.get("tool_input")))
                if not self._unsaved:
                    break
            elif reply.get("verdict") != ASK_AGAIN and (reply or not self._wait_for_node()):
                break
            self._judge_prompt()
            reply = self._ask_at_prompt()
        if reply.get("verdict") == "deny" or self._report["complete"]:
            answer = text_of(reply, "verdict"), text_of(reply, "text"), reply.get("tool_input")
            self._reply(*answer, text_of(reply, "mode"), reply.get("lasting"))

    def _at_server_question(self) -> None:
        """Wait for an answer from the inbox. Without one, also if the node stops, the agent shows its dialog."""
        if not self._report["interactive"]:
            self._tell()
            return
        reply = self._ask(REPLY_S, _FOREVER)
        self._reply(text_of(reply, "verdict"), tool_input=reply.get("tool_input"))

    def _may_hide_dialog(self) -> bool:
        """Tell that the prompt may be a background sub-agent's, whose dialog appears only after the hook."""
        return bool(self._report["subagent"]) and self._part.holds_subagent_dialog

    def _ask_at_prompt(self) -> dict[str, Any]:
        """Wait for the answer to a prompt; empty if the node is away."""
        holds_dialog = self._part.answers == "before"
        wait_s = self._setting(DIALOG_WAIT, 0) + REPLY_S if holds_dialog else _FOREVER
        # A silent node must not hold the agent up for ever.
        beside_dialog = self._report["interactive"] and not self._may_hide_dialog()
        reply = self._ask(wait_s if beside_dialog or holds_dialog else REPLY_S, max(wait_s, GATE_S))
        return {} if reply.get("verdict") == ASK_AGAIN and reply.get("text") != COUNT else reply

    def _open_dialog(self) -> str | None:
        return self._part.open_dialog(self._report)

    def _wait_for_node(self) -> bool:
        if self._part.answers != "beside" or self._report["session"] == PROBE_SESSION:
            return False
        from node.hooks.reconnect import wait_for_node

        expects_answer = self._setting(DIALOG_WAIT, 0) and (self._node.reached or self._was_uncounted)
        return wait_for_node(self._node, self._open_dialog, may_hold=self._may_hide_dialog() and bool(expects_answer))

    def _at_stop(self) -> None:
        if not self._part.can(STOP, "continue"):
            self._tell()
            return
        times_s = (CONSULT_S, CONSULT_S) if self._is_marked() else (NODE_S, REPLY_S)
        if text := text_of(self._ask(*times_s), "text"):
            self._reply("continue", text)

    def _at_end(self) -> None:
        self._tell()
        if self._report["interactive"] is False and not self._dry:
            from node.hooks.stop_reason import take_reason

            if reason := take_reason(self._home.gate_dir, self._report["session"]):
                _write(2, f"\n{reason}")
                os._exit(WAKE_EXIT_CODE)

    def _while_idle(self) -> None:
        if not self._report["interactive"]:
            return  # ``claude -p`` waits for its background hooks.
        has_lock = False
        while not (reply := self._ask(_FOREVER, _FOREVER)):
            # Every turn starts one of these hooks. The node keeps one per session; while it is down, the lock does.
            has_lock = has_lock or self._lock_session()
            if not has_lock or not self._node.parents.wait(RECONNECT_S):
                return
        if text := text_of(reply, "text"):
            _write(2, text)
            os._exit(WAKE_EXIT_CODE)
