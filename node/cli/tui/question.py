"""The dialog for a question with which the node has refused a call."""

from __future__ import annotations

from textual.content import Content

from node.base import replies
from node.cli.shared.tasks.sent_paths import sent_lines
from node.cli.tui.dialogs import Dialog
from node.cli.tui.lines import Line, folded

_PICKING_KEYS = "↑ ↓ move · Space tick · Enter send the ticked ones · Esc cancel"
_STEPS = {"j": 1, "down": 1, "k": -1, "up": -1}


class QuestionDialog(Dialog):
    """Takes a choice's first letter, or Enter for the default, as the command line does. Its result is an answer."""

    def __init__(self, question: replies.Question) -> None:
        self._question = question
        self._choices = {choice[0]: choice for choice in question["choices"]}
        keys = [f"{key}{' or Enter' * (one == question['default'])} {one}" for key, one in self._choices.items()]
        super().__init__("Question", " · ".join([*keys, "Esc cancel"]))
        self._choices["enter"] = question["default"]
        self._paths = [row["path"] for row in question["paths"]]
        self._going: set[str] | None = None
        """The ticked paths, once the person chooses."""
        self._at = 0

    def lines(self, columns: int) -> list[Line]:
        """Show the question in full, or the page of its paths that has the cursor."""
        if self._going is None:
            return [((part, ""),) for part in folded(self._question["text"], columns)]
        lines: list[Line] = []
        height, top = max(1, self.app.size.height - 2), 0
        for at, text in enumerate(sent_lines(self._question["paths"])):
            mark = "[x]" if self._paths[at] in self._going else "[ ]"
            lines += [((part, "reverse" if at == self._at else ""),) for part in folded(f"{mark} {text}", columns)]
            if at == self._at:
                top = max(0, len(lines) - height)
        return lines[top : top + height]

    def press(self, key: str) -> None:
        """Take the answer; any other key does nothing."""
        choice, pick = self._choices.get(key), self._question["pick"]
        if self._going is not None:
            self._pick(key, self._going)
        elif choice == "choose" and pick:
            self._going = set(self._paths if pick == "keep" else ())
            self.view.border_subtitle = Content(_PICKING_KEYS)
        elif choice:
            self.close({"choice": choice})
        elif key in _STEPS:
            self.view.scroll_relative(y=_STEPS[key], animate=False, immediate=True)

    def _pick(self, key: str, going: set[str]) -> None:
        if key == "enter":
            picked = going if self._question["pick"] == "send" else set(self._paths) - going
            self.close({"choice": "choose", "paths": sorted(picked)})
        elif key == "space":
            going ^= {self._paths[self._at]}
        else:
            self._at = (self._at + _STEPS.get(key, 0)) % len(self._paths)
