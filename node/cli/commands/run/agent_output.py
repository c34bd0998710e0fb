"""Prints the work of an agent for people: its messages, and a line for each tool call."""

from __future__ import annotations

from node.base.agents.event_stream import EventParser
from node.base.agents.task_events import AgentFinished, AgentText, AgentWarning, SessionStarted, ToolUsed
from node.cli.console import Console, shown


class AgentOutput:
    """Prints the output of an agent.

    Args:
        console: The console.
        agent: Name of the agent.
        answers: Print only the last message to stdout, and the rest as notes; otherwise everything goes to stdout.
    """

    def __init__(self, console: Console, agent: str, *, answers: bool) -> None:
        self._console = console
        self._events = EventParser(agent)
        self._answers = answers
        self._last = ""
        self._printed = ""
        self._step = ""
        self._asked = ""

    def take(self, stream: str, data: bytes) -> None:
        """Print the events in a piece of output; the agent's stderr is printed unchanged.

        Raises:
            OutputLost: The output cannot be written.
        """
        if stream == "stderr":
            self._console.output(stream, data)
            return
        for event in self._events.take_untrusted(data):
            if isinstance(event, SessionStarted):  # Some agents name the session after their last message.
                continue
            if isinstance(event, AgentFinished):
                # The event repeats the last message, which is on stdout already if everything is printed there.
                if self._answers or event.text != self._printed:
                    self._last = self._last or event.text
                continue
            self._print_held()
            if isinstance(event, AgentText):
                self._last = event.text
            elif isinstance(event, AgentWarning):
                self._print(f"  {event.text}")
            elif isinstance(event, ToolUsed):
                self._step = event.text
                if not (self._asked and event.text.endswith(f": {self._asked}")):
                    self._print(f"  {event.text}")
                self._asked = ""
        if not self._answers:
            self._print_held()

    def asks_for(self, command: str) -> bool:
        """Take note of a request for permission, which is printed too, so that its command appears only once.

        Returns:
            True if the command was just printed as a step; otherwise its step will be left out.
        """
        if self._step.endswith(f": {command}"):
            return True
        self._asked = command
        return False

    def finish(self) -> None:
        """Print the last message to stdout.

        Raises:
            OutputLost: The output cannot be written.
        """
        if self._last:
            self._console.output("stdout", self._last.encode("utf-8", "replace") + b"\n")
            self._last = ""

    def _print_held(self) -> None:
        """Print the held message, which turned out not to be the last one."""
        if self._last:
            self._print(self._last)
            self._printed, self._last = self._last, ""

    def _print(self, text: str) -> None:
        for line in text.splitlines():
            if self._answers:
                self._console.note(shown(line), quotes=True)
            else:
                self._console.output("stdout", shown(line).encode("utf-8", "replace") + b"\n")
