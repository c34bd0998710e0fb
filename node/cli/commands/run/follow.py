"""Follows a task on another machine: prints its output, handles Ctrl-C and returns its exit code."""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from shlex import quote
from types import FrameType

from mesh.base.errors import EXIT_OF_RUN_FAULT, NotRunning, OurFault
from node.base.operations.protocol import ATTACHED, FINAL, NOTE
from node.cli.client import Conversation, NodeGone, stream
from node.cli.commands.run.install_output import InstallOutput
from node.cli.console import Console, OutputLost, columns_of, counted, dollars, shown, size
from node.cli.shared.tasks.status_line import NO_FILES, LiveLine, status_text

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from node.base import replies
    from node.cli.commands.run.agent_output import AgentOutput
    from node.cli.commands.run.answer_in_place import PromptsInPlace
    from node.cli.commands.run.send_input import InputSender

SECOND_CHANCE_S = 3.0
"""Time after Ctrl-C in which a second one cancels the task; then the command ends, and the task continues."""
RESTART_S = 60.0
"""Longest wait for this machine's node to restart; then the command ends, and the task continues."""
RESTART_NOTED_S = 3.0
RESTART_LOOK_S = 0.1
_EXIT_OF_STATE = {"timed_out": 124, "cancelled": 130, "refused": EXIT_OF_RUN_FAULT, "lost": EXIT_OF_RUN_FAULT}
_EXIT_OF_REASON = {"not_found": 127, "not_executable": 126}


class Detached(OurFault):
    """The command ended before the task, which continues."""

    kind = "detached"


def exit_of_task(task: replies.Task) -> int:
    """Return the exit code of a command that waited for a task.

    Args:
        task: The task, in a final state.

    Returns:
        The exit code of the task, 128+n after signal n, 127 (not found), 126 (not executable), 124 (out of time),
        130 (cancelled), or 125 for errors of HiveMesh, such as missing output.
    """
    return EXIT_OF_RUN_FAULT if task.get("missing_output_bytes") else _exit_of_command(task)


def with_missing_output(task: replies.Task, missing_bytes: int) -> replies.Task:
    """Add to a task how much of its output this command could not print, if any."""
    return {**task, "missing_output_bytes": missing_bytes} if missing_bytes else task


def missing_output_text(task: replies.Task) -> str:
    """Say how much of a task's output is missing, and name the exit code that 125 hides."""
    missing = size(task["missing_output_bytes"])
    return f"the output is incomplete ({missing}B missing); the command's own exit code was {_exit_of_command(task)}"


def _exit_of_command(task: replies.Task) -> int:
    state, code = task.get("state"), task.get("exit_code")
    if state in _EXIT_OF_STATE:
        return _EXIT_OF_STATE[str(state)]
    if code == 0 and state == "failed":
        # An agent can report a failure and still exit with 0.
        return 1
    if isinstance(code, int):
        return code if 0 <= code < 256 else 128 - code if -128 < code < 0 else EXIT_OF_RUN_FAULT
    return _EXIT_OF_REASON.get(str(task.get("reason")), EXIT_OF_RUN_FAULT)


def note_arguments(console: Console) -> replies.TaskArgs:
    """Return the arguments that tell the node which notes of a command's run this console shows."""
    args: replies.TaskArgs = {"compare": True}
    conda = os.environ.get("CONDA_PREFIX") if os.environ.get("CONDA_DEFAULT_ENV") != "base" else None
    if active := os.environ.get("VIRTUAL_ENV") or conda:
        args["python_environment"] = active
    if console.as_json:
        return args
    if console.quiet:
        return {}
    return args | {"in_words": True, "once": not console.verbose}


def output_lines(stream: str, offset: int, data: bytes) -> list[dict[str, object]]:
    """Convert a piece of output to JSON lines; bytes that are not UTF-8 are encoded as base64.

    If the piece ends within a character, its bytes get a line of their own, so that the text before it stays readable.

    Args:
        stream: ``stdout`` or ``stderr``.
        offset: Bytes of output before this piece.
        data: The bytes of the piece.

    Returns:
        One or two lines.
    """
    try:
        return [{"stream": stream, "offset": offset, "data": data.decode()}]
    except UnicodeDecodeError as error:
        cut = error.start if error.reason == "unexpected end of data" else 0
    lines: list[dict[str, object]] = [{"stream": stream, "offset": offset, "data": data[:cut].decode()}] if cut else []
    from base64 import b64encode

    return [*lines, {"stream": stream, "offset": offset + cut, "data_b64": b64encode(data[cut:]).decode()}]


def _unfinished_bytes(data: bytes) -> int:
    """Return how many bytes at the end of the data are the start of a UTF-8 character whose rest is missing."""
    for count, byte in enumerate(reversed(data[-3:]), 1):
        if byte >= 0xC0:
            return count if count < 2 + (byte >= 0xE0) + (byte >= 0xF0) else 0
        if byte < 0x80:
            return 0
    return 0


def follow(
    conversation: Conversation[replies.Task],
    console: Console,
    *,
    task: str = "",
    since: int = 0,
    show_output: bool = True,
    cancels: bool = False,
    sends_input: bool = False,
) -> replies.Task:
    """Print the output and events of a task until its result is here, even if this machine's node restarts.

    Args:
        conversation: The running operation, such as ``run``, ``logs`` or ``wait``.
        console: The console.
        task: Id of the task, or its start; empty if the task is only now being created.
        since: Byte of the output at which to begin.
        show_output: Print the output.
        cancels: A second Ctrl-C cancels the task; otherwise the first one ends the command.
        sends_input: Send standard input to the task. The first Ctrl-C cancels the task while input is missing.

    Returns:
        The task, in a final state.

    Raises:
        Detached: The user ended the command; the task continues.
        NodeError: The node returned an error.
        NodeGone: This machine's node stopped; the task continues.
        OutputLost: The output cannot be written; with ``cancels``, see :func:`leave_tasks`.
    """
    known: dict[str, str] = {"task": task}
    output = TaskOutput(console, since, wanted=show_output, answers=cancels)
    line = LiveLine(console)
    given = _Input(console, wanted=sends_input)
    with ExitStack() as stack:
        stack.callback(line.clear)
        if cancels:
            # Recording a large tree takes seconds, before a task exists.
            line.show("preparing the tree")
        while True:
            try:
                with handling_interrupts(conversation, console, known, line, given, cancels=cancels):
                    _read(conversation, console, known, line, output, given)
            except NodeGone as gone:
                if not known["task"]:
                    raise
                line.clear()
                conversation = stack.enter_context(
                    resume(console, known["task"], output.at, show_output, line.wanted, gone, is_starter=cancels)
                )
            except OutputLost as lost:
                if cancels and known["task"]:
                    from node.cli.commands.run.lost_reader import leave_tasks

                    leave_tasks(console, lost, [known["task"]], must_end=given.is_missing or "by_agent" in known)
                raise
            else:
                line.clear()
                output.show_installs(conversation.result)
                output.finish()
                return with_missing_output(conversation.result, output.missing_bytes)


class _Input:
    """Sends standard input to the task, if wanted."""

    def __init__(self, console: Console, *, wanted: bool) -> None:
        self._console = console
        self._wanted = wanted
        self._interrupted = False
        self._sender: InputSender | None = None

    def begin(self, task: str) -> None:
        """Start to send; further calls change nothing."""
        if self._wanted and self._sender is None:
            from node.cli.commands.run.send_input import InputSender

            self._sender = InputSender(self._console, task)
            self._sender.interrupted |= self._interrupted
            self._sender.start()

    def interrupt(self) -> None:
        """Keep the input from being completed, because Ctrl-C may have cut it off."""
        self._interrupted = True
        if self._sender is not None:
            self._sender.interrupted = True

    @property
    def is_missing(self) -> bool:
        """True if the task would wait for input for ever after this process has ended."""
        return self._wanted and (self._sender is None or not self._sender.over)


class TaskOutput:
    """Prints the output of a task, and counts its bytes: unchanged for a command, as readable text for an agent.

    Args:
        console: The console.
        at: Byte at which the output begins.
        wanted: Print the output.
        answers: Print only the last message of an agent to stdout.
        fields: Added to each line of JSON.
    """

    def __init__(
        self, console: Console, at: int, *, wanted: bool, answers: bool, fields: Mapping[str, object] = {}
    ) -> None:
        self._fields = fields
        self.at = at
        self.missing_bytes = 0
        self.wanted = wanted
        self.notice_end = 0
        self.installs = InstallOutput(console)
        self._console = console
        self._answers = answers
        self._agent: AgentOutput | None = None
        self._held = "", 0, b""

    def begin(self, task: replies.Task) -> None:
        """Use the readable form if the task is an agent's."""
        if task.get("agent") and self.wanted and self._agent is None and not self._console.as_json:
            from node.cli.commands.run.agent_output import AgentOutput

            self._agent = AgentOutput(self._console, str(task["agent"]), answers=self._answers)

    def show(self, event: Mapping[str, object], data: bytes) -> str:
        """Print a piece of output; returns its last character if the task is a command, and an empty string for an
        agent.
        """
        self.at = _offset(event) + len(data)
        if self._console.as_json:
            # A script may expect a single document from the run of a silent command.
            own_bytes = max(0, self.notice_end - _offset(event))
            for notice in data[:own_bytes].splitlines():
                self._console.note(shown(notice.decode(errors="replace")))
            data = data[own_bytes:]
            if data:
                self._show_json(str(event.get("stream")), self.at - len(data), data)
            return ""
        data = self.installs.take(_offset(event), data)
        if self._agent is None:
            self._console.output(str(event.get("stream")), data)
            return data[-1:].decode("utf-8", "replace")
        self._agent.take(str(event.get("stream")), data)
        return ""

    def skip(self, gap: Mapping[str, object]) -> None:
        """Count output that is stored nowhere."""
        self.at = _offset(gap, "to")
        self.missing_bytes += self.at - _offset(gap, "from")

    def show_installs(self, task: replies.Task) -> None:
        """Print the output of installs that was held back, if the task has ended in one of them."""
        if held := self.installs.finish(task or {}):
            self._console.output("stderr", held)

    def has_shown(self, question: Mapping[str, object]) -> bool:
        """Return whether the step for which an agent asks permission was just printed; if not, it will not be printed
        after the request.
        """
        return self._agent is not None and self._agent.asks_for(str(question.get("command")))

    def _show_json(self, stream: str, offset: int, data: bytes) -> None:
        """Print JSON lines; the start of a character at the end of the data is held back until the rest arrives."""
        before, at, held = self._held
        if held and (before, at + len(held)) == (stream, offset):
            offset, data = at, held + data
        else:
            self.flush()
        whole = len(data) - _unfinished_bytes(data)
        self._held = stream, offset + whole, data[whole:]
        if whole:
            for line in output_lines(stream, offset, data[:whole]):
                self._console.json({**self._fields, **line})

    def flush(self) -> None:
        """Print what was held back."""
        stream, offset, held = self._held
        self._held = "", 0, b""
        if held:
            self._console.json({**self._fields, **output_lines(stream, offset, held)[0]})

    def finish(self) -> None:
        """Print what was held back, and the last message of an agent."""
        self.flush()
        if self._agent is not None:
            self._agent.finish()
        self._console.end_output()


def _read(
    conversation: Conversation,
    console: Console,
    known: dict[str, str],
    line: LiveLine,
    output: TaskOutput,
    given: _Input,
) -> None:
    """Print the events until the result arrives."""
    prompts: PromptsInPlace | None = None
    with ExitStack() as stack:
        for event, data in conversation.events():
            kind = event.get("kind")
            if kind == "progress":
                if prompts is None or not prompts.is_asking:
                    line.show(status_text(event, known.get("name", ""), output.installs.last_line))
                continue
            if kind == "notice":
                output.notice_end = _offset(event, "until")
                continue
            if kind == "install":
                output.installs.extend_to(_offset(event, "until"))
                continue
            if kind == "gap":
                output.skip(event)
            line.clear()
            if prompts is not None and _take_prompt(prompts, event, line, output):
                continue
            if kind == "output" and output.wanted:
                line.wrote(output.show(event, data))
                continue
            if kind == "task":
                known |= _known(event)
                given.begin(known["task"])
                task: replies.Task = _mapping(event.get("task"))
                output.begin(task)
                if event.get("top"):
                    console.use_local_paths(str(task.get("project")), str(event["top"]))
                if task.get("agent") and output.wanted and line.wanted:
                    prompts = _prompts_in_place(conversation, console, stack)
            elif kind != "output":
                if kind == "question" and output.has_shown(event):
                    event = {**event, "command": ""}
                print_event(console, event, known)
            line.wrote("")


def _prompts_in_place(conversation: Conversation, console: Console, stack: ExitStack) -> PromptsInPlace | None:
    """Let the person answer the agent's prompts on this terminal."""
    if not console.may_ask():
        return None
    from node.cli.commands.run.answer_in_place import PromptsInPlace

    prompts = PromptsInPlace(console)
    conversation.while_waiting(prompts.wait)
    stack.callback(prompts.close)
    return prompts


def _take_prompt(prompts: PromptsInPlace, event: Mapping[str, object], line: LiveLine, output: TaskOutput) -> bool:
    """Pass on an event that opens or closes a prompt; returns False for one that is printed as usual."""
    if event.get("kind") == "question_closed":
        prompts.remove(event.get("id"))
        return True
    if event.get("kind") == "question" and prompts.add(_mapping(event)):
        output.has_shown(event)
        line.forget()
        return True
    prompts.clear()
    return False


def resume(
    console: Console,
    task: str,
    since: int,
    show_output: bool,
    live: bool,
    gone: NodeGone,
    *,
    is_starter: bool,
    quiet: bool = False,
) -> Conversation:
    """Wait for this machine's node to restart, and follow the task again from byte ``since``. Ctrl-C ends the wait.

    Raises:
        NodeGone: The node did not restart; the task continues.
    """
    operation, args = (
        ("logs", {"task": task, "since": since, "follow": True, "is_starter": is_starter})
        if show_output
        else ("wait", {"task": task})
    )
    args |= note_arguments(console)
    if conversation := reconnect(console, operation, args | ({"live": True} if live else {}), quiet=quiet):
        return conversation
    if is_starter:
        detach_tasks(console, [task])
    named = shown(task)
    hint = f"hivemesh up -d, then hivemesh logs {named} -f"
    raise NodeGone(f"this machine's node stopped; task {named} continues on its machine", hint=hint) from gone


def detach_tasks(console: Console, task_ids: Iterable[str]) -> None:
    """Let an agent's tasks outlive this command, which ends only because the node is away."""
    for task_id in task_ids:
        with suppress(OSError):
            os.unlink(os.path.join(console.home.gate_dir, ATTACHED, f"{task_id}.json"))


def reconnect(
    console: Console, operation: str, args: Mapping[str, object], *, quiet: bool = False
) -> Conversation | None:
    """Call an operation as soon as this machine's node has restarted; None after RESTART_S or Ctrl-C."""
    began_s = time.monotonic()
    noted = quiet
    with suppress(KeyboardInterrupt):
        while time.monotonic() < began_s + RESTART_S:
            time.sleep(RESTART_LOOK_S)
            with suppress(NotRunning, NodeGone):
                return stream(console.home, operation, args)
            if not noted and time.monotonic() > began_s + RESTART_NOTED_S:
                noted = True
                console.note("this machine's node stopped; waiting for its restart. The task continues.")
    return None


def _offset(event: Mapping[str, object], name: str = "offset") -> int:
    found = event.get(name)
    return found if isinstance(found, int) else 0


def _known(event: Mapping[str, object]) -> dict[str, str]:
    task: replies.Task = _mapping(event.get("task"))
    known = {"task": str(task.get("task", "")), "name": str(task.get("name", ""))}
    return known | {"by_agent": "yes"} if event.get("by_agent") else known


def print_event(console: Console, event: Mapping[str, object], known: Mapping[str, str]) -> None:
    """Print a note or warning for an event other than output."""
    kind = event.get("kind")
    if kind == "untracked":
        _print_untracked(console, event)
    elif kind == "note":
        console.note("; ".join(shown(event[part]) for part in ("text", "hint") if event.get(part)))
    elif kind == "gap":
        console.warn(
            f"hivemesh: output from byte {shown(event.get('from'))} to {shown(event.get('to'))} was not stored"
        )
    elif kind == "question":
        console.note(
            shown(event.get("what")) + (f": {shown(event['command'])}" if event.get("command") else ""), quotes=True
        )
        from node.cli.shared.tasks.task_report import answer_command

        item: replies.InboxItem = _mapping(event) | {"kind": "question" if event.get("in_words") else "permission"}
        console.note(f"  {shown(answer_command(item))}")
    elif kind == "answered":
        from node.cli.shared.tasks.task_report import answer_text

        console.note(f"  {shown(answer_text(_mapping(event)))}", quotes=True)
    elif kind == "silence":
        where = shown(known.get("name")) or "its machine"
        console.note(
            f"{where} is not reachable; the task may still be running there"
            if event.get("unheard_s")
            else f"{where} is reachable again"
        )
    elif kind == "state" and event.get("state") not in FINAL:
        _print_state(console, event, known.get("name", ""))


def _print_state(console: Console, event: Mapping[str, object], name: str) -> None:
    """Print what a task waits for; with ``-v`` also every other state."""
    state = event.get("state")
    if event.get("reason") == "disk_full":
        console.note(shown(event.get("detail")))
    elif state in ("queued", "offered", "accepted", "starting") and event.get("detail"):
        console.note(f"waiting for {shown(name) or 'that machine'}: {shown(event['detail'])}")
    elif state == "queued" and event.get("linked") is False:
        console.note(f"trying to reach {shown(name) or 'that machine'}, which is not connected")
    elif state == "accepted" and isinstance(ahead := event.get("ahead"), int) and ahead:
        waiting = event.get("waiting")
        which = ", which" if waiting == ahead else f"; {shown(waiting)} of them"
        why = f"{which} {'waits' if waiting == 1 else 'wait'} for your answer: hivemesh inbox" if waiting else ""
        console.note(f"queued behind {counted(ahead, 'other task')} on {shown(name) or 'that machine'}{why}")
    elif state == "asking":
        where = shown(name) or "the worker"
        console.note(
            f"waiting for approval on {where}; a machine cannot approve its own task. To answer, on {where} or "
            "on a third machine of its owner, type there: hivemesh inbox"
        )
        if event.get("detail"):
            console.note(shown(event["detail"]))
    elif console.verbose:
        console.note(f"{shown(state)}" + (f": {shown(event['reason'])}" if event.get("reason") else ""))


def _mapping(found: object) -> Any:
    return found if isinstance(found, Mapping) else {}


def _print_untracked(console: Console, event: Mapping[str, object]) -> None:
    files = event.get("files")
    listed = [_mapping(one) for one in files] if isinstance(files, list) else []
    count, length = event.get("count"), event.get("bytes")
    files = "untracked file" if count == 1 else "untracked files"
    more = event.get("more") or 0
    if not listed and not console.verbose:
        return
    named = "" if not listed else ":" if more or len(listed) == count else "; sent for the first time:"
    head = f"sending {shown(count)} {files} ({size(length) if isinstance(length, int) else '-'}B){named}"
    line = f"{head} {', '.join(shown(one.get('path')) for one in listed)}".rstrip()
    if not more and len(line) <= (columns_of(sys.stderr) or 0):
        console.note(line, quotes=True)
        return
    console.note(head)
    for one in listed:
        console.note(f"  {shown(one.get('path'))}", quotes=True)
    if more:
        console.note(f"  and {shown(more)} more")


@contextmanager
def handling_interrupts(
    conversation: Conversation,
    console: Console,
    known: Mapping[str, str],
    line: LiveLine,
    given: _Input | None = None,
    *,
    cancels: bool,
    several: bool = False,
) -> Iterator[None]:
    """Handle Ctrl-C while a task is followed.

    The first one starts a timer of SECOND_CHANCE_S, after which the command ends and the task continues. A second one
    cancels the task and waits for its end; a third one ends the command at once. An agent's task, and one whose input
    is not complete, is cancelled by the first one. With ``several``, ``known["task"]`` holds the ids of all tasks,
    separated by blanks.
    """
    pressed: list[float] = []
    given = given or _Input(console, wanted=False)

    def leave(number: int, frame: FrameType | None) -> None:
        task = shown(known["task"])
        if cancels and "by_agent" in known:
            raise Detached("stopped following; the task will be cancelled, since an agent started it without --detach")
        if several and task:
            commands = "; ".join(f"hivemesh task cancel {one[:12]}" for one in task.split())
            raise Detached("stopped following; the tasks continue", hint=f"to cancel them: {commands}")
        hint = f"follow it again: hivemesh logs {task[:12]} -f" if task else "list the tasks: hivemesh task list"
        raise Detached(
            "stopped following; the task continues" if task or not cancels else "stopped before the task was created",
            hint=hint,
        )

    def interrupt(number: int, frame: FrameType | None) -> None:
        given.interrupt()
        pressed.append(time.monotonic())
        line.interrupt()
        if not cancels or len(pressed) > 2:
            leave(number, frame)
        elif len(pressed) == 1 and not given.is_missing and "by_agent" not in known:
            continues = "the tasks continue; to cancel them" if several else "the task continues; to cancel it"
            console.warn(f"{continues}, press Ctrl-C again within 3 s")
            signal.setitimer(signal.ITIMER_REAL, SECOND_CHANCE_S)
        else:
            signal.setitimer(signal.ITIMER_REAL, 0)
            console.warn("cancelling the tasks" if several else "cancelling the task")
            conversation.signal("cancel")

    before = [
        (number, signal.signal(number, act)) for number, act in ((signal.SIGINT, interrupt), (signal.SIGALRM, leave))
    ]
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        for number, act in before:
            signal.signal(number, act)


def _next_commands(task: replies.Task, result: replies.Result) -> list[str]:
    """Return what the user can do next with a task that has ended, one command a line."""
    named, commands = shown(str(task.get("task"))[:12]), []
    has_earlier = task.get("has_earlier_changes") and not task.get("applied_in")
    if result.get("ref") or result.get("files_changed") or has_earlier:
        commands += [f"diff {named}", f"apply {named}"]
    if result.get("artifacts") and task.get("tree") and (patterns := task.get("artifact_patterns")):
        commands.append(f"apply {named} " + " ".join(f"--artifact {shown(quote(one))}" for one in patterns))
    if any(result.values()) and not commands:
        commands.append(f"task show {named}")
    if task.get("session"):
        commands.append(f'say {named} "TEXT"')
    return [f"  hivemesh {command}" for command in commands]


def _print_result(task: replies.Task, console: Console) -> None:
    """Print a summary of the result and how to use it; that nothing changed is only worth a note after an agent."""
    found = task.get("result") or {}
    cost = "" if task.get("cost_usd") is None else f", {dollars(task['cost_usd'] or 0)}"
    commands = _next_commands(task, found)
    if any(found.values()):
        from node.cli.shared.tasks.task_report import result

        summary = f"result: {result(found)}{cost}"
        if found.get("files_changed") and not found.get("ref") and not task.get("agent"):
            # Most of what a run writes is a by-product, and not worth three lines.
            summary += f"; {commands.pop(0).strip()}, then {commands.pop(0).strip()}"
        console.note(summary)
        if found.get("artifacts") and task.get("artifacts_in"):
            from node.cli.shared.tasks.left_output import until

            console.note(f"artifacts are in {shown(task['artifacts_in'])}", quotes=True)
            if term := until(task.get("artifacts_until")):
                console.note(f"  they stay there{term.removeprefix(',')}")
    elif found and task.get("agent"):
        changed = "only files that git ignores" if task.get("left") else "no files"
        turn = " in this turn" if task.get("has_earlier_changes") else ""
        console.note(f"the agent changed {changed}{turn}{cost}")
    elif cost:
        console.note(cost.removeprefix(", "))
    if task.get("state") == "done" and task.get("detail"):
        console.note(shown(task["detail"]))
    for command in commands:
        console.note(command)
    if any(map(task.get, ("left", "lost_in_home", "output_set_aside", "output_goes_at", "older_output_goes"))):
        from node.cli.shared.tasks.left_output import output_lines

        for line in output_lines(task):
            console.note(line)


def _print_missing_program(task: replies.Task, console: Console) -> None:
    """Print a note on how to get a program that a command names and its machine does not have."""
    argv = task.get("argv") or [""]
    program, where = str(argv[0]), shown(task.get("name"))
    if len(argv) == 1 and any(character.isspace() or character in "|&;<>$`*" for character in program):
        console.note(
            "the whole text in quotes was taken as the name of a program. A command line for the shell needs `sh -c`:"
        )
        console.note(f"  hivemesh run {where} -- sh -c {shown(quote(program))}")
    elif any(cause in str(task.get("detail")) for cause in ("sandbox_read", "hidden by the sandbox", "is on the PATH")):
        return
    elif task.get("auto_setup") is not None:
        console.note(f"{shown(program)} is not installed on {where}, and is not among the project's dependencies")
    else:
        ways = (
            "--auto-setup installs a project's dependencies first; --ask-setup does that from now on, after a question"
        )
        console.note(f"{shown(program)} is not installed on {where}; {ways}")


def end(task: replies.Task, console: Console, *, tree: object = None) -> int:
    """Print how a task ended, and return the exit code.

    Args:
        task: The task, in a final state.
        console: The console.
        tree: True if this command was to send the files of the user's repository.

    Returns:
        The exit code.
    """
    if console.as_json:
        console.json(task)
        return exit_of_task(task)
    code = _exit_of_command(task)
    for note in task.get("notes") or ():
        console.note(shown(note))
    detail, has_remarks, remarks = str(task.get("detail") or "").partition(NOTE)
    if has_remarks:
        console.note(f"note: {shown(remarks)}")
        task = {**task, "detail": detail.strip() or None}
    _print_result(task, console)
    if tree and not task.get("tree") and task.get("state") in ("done", "failed"):
        if code:
            task = {**task, "hint": NO_FILES}
        else:
            console.note(NO_FILES)
    if code:
        own = task.get("state") in ("done", "failed") and task.get("exit_code") is not None
        why = task.get("detail") or task.get("reason")
        exit_code = f" with exit code {shown(task['exit_code'])}" if own else ""
        lacks_folder = task.get("reason") == "no_folder"
        # Either machine may have refused the task.
        is_refused = task.get("state") == "refused" or task.get("reason") in ("no_folder", "no_installer")
        state = "not started" if is_refused else shown(task.get("state"))
        text = f"hivemesh: {state} on {shown(task.get('name'))}{exit_code}"
        if task.get("reason") == "not_found" and not has_remarks:
            _print_missing_program(task, console)
        if own and not task.get("tree") and not tree:
            console.note("the command ran in an empty directory, because no files were sent")
        if task.get("state") == "lost":
            console.note(f"to run it again: hivemesh task retry {shown(str(task.get('task'))[:12])}")
        if task.get("reason") == "unreachable":
            console.note("with --detach, a task waits for its machine")
        # The error must be the last line on stderr.
        say = console.note if own else console.warn
        causes = [shown(one) for one in (task.get("hint"), why) if one not in (None, "exit", task.get("state"))]
        if lacks_folder:  # Its hint is no second cause, but the way on.
            causes.reverse()
        say(f"{text}: {'; '.join(causes)}" if causes else text)
    if task.get("missing_output_bytes"):
        console.warn(f"hivemesh: on {shown(task.get('name'))}, {missing_output_text(task)}")
    return exit_of_task(task)
