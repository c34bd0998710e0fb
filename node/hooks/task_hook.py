"""The hooks in a sandbox, with the same gate. That of a delegated agent reaches the node only for its mail and for
the check of a job's reports, by the task's sockets.

A call that must be asked about waits here for a person's answer, as the task's other permission requests do.
"""

from __future__ import annotations

import os
import select
import time

from node.base.storage.checksummed import read_object
from node.base.system.fast_json import dumps, loads
from node.hooks.count_before_limit import count_by_file, revalidate
from node.hooks.directions import DIRECTIONS_FILE, held_back
from node.hooks.gate.pauses import EVERY_SESSION, LIMITS, PAUSES
from node.hooks.mcp.tools import SERVER, starts_work
from node.hooks.program import Hook, lock_session
from node.hooks.protocol import BY_OWN_RULES, DECIDED, SUBAGENT_START, TRIGGERS_FILE
from node.hooks.task_socket import MAIL_MARK, fetch_mail, fetch_objections

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

PAUSE_LOOK_S = 0.2
_PAUSED = (
    "HiveMesh denied this call: a message has paused this task. Repeat the call; it waits until the task is resumed."
)


class TerminalHook(Hook):
    """One call of the hook of an agent in a sandboxed terminal; its home is a read-only folder with rules
    and a socket.
    """

    _dry = True

    def _lock_session(self) -> bool:
        return lock_session("/tmp", self._report["session"])  # The sandbox has its own.


class TaskHook(Hook):
    """One call of the hook before a delegated agent's tool call; its home is the read-only folder that the
    worker made.
    """

    _dry = _is_task = True
    _is_at_limit = False
    """The node's count holds the call."""

    def _decide(self) -> tuple[str, str]:
        revalidate(self._home.gate_dir)
        self._is_at_limit = False
        return super()._decide()

    def _count(self, lines: list[dict[str, Any]], project: str | None) -> list[dict[str, Any]]:
        self._watchdog.stop()
        reached = count_by_file(self._home.gate_dir, self._report["at_ms"], lines)
        self._is_at_limit = any("scope" in one for one in reached)
        self._note_count(lines, project, reached)
        return reached

    def _tell(self) -> None:
        folder = self._setting("reports", "")
        path = f"{folder}/{self._report['at_ms']}-{os.getpid()}"
        try:
            os.makedirs(folder, exist_ok=True)
            with open(path, "x") as file:
                file.write(dumps({**self._report, "tool_input": {}}))
            os.rename(path, path + DECIDED)
        except OSError:
            return

    def _step_refusal(self) -> str:
        """Return the reason why a job's agent must not make the call: it must only read, or is told, once, that its
        budget is used up or that its job has words for it.
        """
        if (letters := self._setting("letters", None)) is not None:
            from node.hooks.gate.read_only import refusal

            # A verdict that the gate has reached must not pass the call if this check fails.
            decision = self._report.pop("decision")
            call = self._report["cwd"] or os.getcwd(), self._report["tool"], self._fields.get("tool_input")
            if text := refusal(*call, letters, can_run_code=self._setting("can_run_code", False)):
                return text
            self._report["decision"] = decision
        if os.path.lexists(f"{self._home.data_dir}/{DIRECTIONS_FILE}"):
            self._watchdog.stop()
            if text := held_back(self._home.data_dir, self._report):
                return text
        if (path := self._setting("finish", "")) and (finish := read_object(path)):
            try:
                os.makedirs(f"{self._setting('reports', '')}/told")
            except OSError:
                return ""
            return str(finish["text"])
        return ""

    def _is_paused_by_mail(self) -> bool:
        pauses = (read_object(f"{self._home.gate_dir}/{PAUSES}") or {}).get(EVERY_SESSION) or {}
        return any(source.startswith("mail:") for source in pauses) and not any(
            pause["stop"] for pause in pauses.values()
        )

    def _wait_for_resume(self, wait_s: float) -> None:
        """Hold a call while a message has paused the task, since the end of its turn would end it."""
        self._watchdog.stop()
        until = time.monotonic() + wait_s
        while self._is_paused_by_mail():
            if time.monotonic() >= until or not self._node.parents.wait(PAUSE_LOOK_S):
                self._reply("deny", _PAUSED)

    def _mail(self) -> str:
        if not os.path.lexists(f"{self._home.gate_dir}/{MAIL_MARK}"):
            return ""
        self._watchdog.stop()
        return fetch_mail(self._home.data_dir, self._event, self._node.parents)

    def _add_lessons(self) -> None:
        """Tell the lessons that the task got at its start; a folder marks each that was told."""
        if not os.path.lexists(path := f"{self._home.gate_dir}/{TRIGGERS_FILE}"):
            return
        from node.hooks.triggers import triggered

        stored = read_object(path) or {}
        for key in triggered(stored, self._event, self._fields):
            try:
                os.makedirs(f"{self._home.data_dir}-told/{key}")
            except OSError:
                continue
            self._context = f"{self._context}\n\n{stored['texts'][key]}".strip()

    def _teach_subagent(self) -> None:
        stored = read_object(f"{self._home.gate_dir}/{TRIGGERS_FILE}") or {}
        self._reply("teach", stored[SUBAGENT_START])

    def _after_call(self) -> None:
        self._add_lessons()
        self._reply("none")

    def _at_stop(self) -> None:
        self._watchdog.stop()
        if text := self._mail() or fetch_objections(self._home.data_dir, self._node.parents):
            self._reply("continue", text)

    def _before_call(self) -> None:
        verdict, reason = self._decide()
        if verdict == "ask" and self._setting("ask", None) and self._is_paused_by_mail():
            self._report["decision"].update(verdict="deny", reason=_PAUSED)  # For a failure during the wait.
            self._wait_for_resume(int(self._setting("ask", None)[-1]) / 2)
            verdict, reason = self._decide()
        if not (command := self._setting("ask", None)):
            self._reply("deny", "HiveMesh denied this call: the rules of this task are missing or damaged.")
        if verdict != "deny" and (text := self._step_refusal()):
            self._reply("deny", text)
        if verdict != "none":
            self._tell()
        if verdict in ("none", "allow") and self._was_uncounted:
            verdict = "ask"
            reason = ""  # An ordinary prompt, since only the count was missing.
        if verdict == "none" and self._starts_nothing():
            verdict = "allow"
        if verdict in ("none", "allow") and not self._report["tool"].endswith("__read_inbox"):
            self._context = self._mail()
            self._add_lessons()
        if verdict != "ask":
            self._reply(verdict, reason)
        self._watchdog.stop()
        call = {
            "tool_name": self._report["tool"],
            "tool_input": self._fields.get("tool_input"),
            "cwd": self._report["cwd"],
        }
        decision = self._report["decision"]
        cause = {"reason": reason, "decision": decision["decision"], BY_OWN_RULES: BY_OWN_RULES in decision}
        question = dumps({**call, **cause})
        if (answer := self._ask_person(command, question)) is None:
            self._report["at_ms"] = time.time_ns() // 1_000_000
            self._before_call()
            return
        if answer["behavior"] == "allow":
            self._reply("allow", "HiveMesh: a person allowed this call.")
        self._reply("deny", f"{reason} The answer is no: {answer['message']}".lstrip())

    def _starts_nothing(self) -> bool:
        """Check for a call of one of the task's own tools that needs no permission."""
        server, _, tool = self._report["tool"].rpartition("__")
        given = self._fields.get("tool_input")
        return server == f"mcp__{SERVER}" and isinstance(given, dict) and not starts_work(tool, given)

    def _has_new_count(self, counted_ms: int) -> bool:
        """Tell that the limit which holds the call was raised or removed, or has got the count that it lacked."""
        stored = read_object(f"{self._home.gate_dir}/{LIMITS}") or {}
        if self._is_at_limit:
            return stored.get("reached") == []
        return bool(counted_ms <= self._report["at_ms"] < stored.get("at_ms", 0))

    def _ask_person(self, command: list[str], question: str) -> dict[str, str] | None:
        """Wait for the answer to a call; None if the limit that held it has a new count."""
        import subprocess

        awaits_count = self._is_at_limit or self._missed_count is not None
        counted_ms = (read_object(f"{self._home.gate_dir}/{LIMITS}") or {}).get("at_ms", 0)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as asking:
            assert asking.stdin is not None
            assert asking.stdout is not None
            with asking.stdin:
                asking.stdin.write(question.encode())
            while awaits_count and not select.select([asking.stdout], [], [], PAUSE_LOOK_S)[0]:
                if self._has_new_count(counted_ms):
                    asking.kill()
                    asking.wait()
                    folder = self._setting("reports", "")
                    for name in os.listdir(folder):
                        if name.startswith(f"{asking.pid}-"):  # Without its file, the node withdraws the prompt.
                            os.unlink(f"{folder}/{name}")
                    return None
            return dict(loads(asking.stdout.read())["hookSpecificOutput"]["decision"])
