"""Main pane with the lessons as a graph: folders, their files, and the lessons about each file."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, ClassVar

from textual import events
from textual.app import ComposeResult

from node.cli.hive.lessons import needs_review
from node.cli.tui.client import NodeClient
from node.cli.tui.graph import Node
from node.cli.tui.graph_view import GraphView
from node.cli.tui.messages import ShowPane
from node.cli.tui.panes.lessons import DECISION_KEYS, LessonsPane, Row

ROOT = "(root)"
_PANS = {"h": "left", "j": "down", "k": "up", "l": "right", "0": "0", "+": "+", "-": "-"}


def lesson_nodes(rows: Mapping[str, Row]) -> Iterator[Node]:
    """Yield the nodes depth first. A lesson stands behind each of its files, and its key ends with its id."""
    places: dict[str, dict[str, list[str]]] = {}
    for key, row in rows.items():
        for path in dict.fromkeys(row["files"] or [""]):
            folder, _, name = path.partition("/") if "/" in path else (ROOT, "", path)
            places.setdefault(folder, {}).setdefault(name, []).append(key)
    for folder, files in sorted(places.items()):
        yield Node(f"{folder}/", None, ((f"◉ {folder}", "bold"),))
        for name, keys in sorted(files.items()):
            parent = f"{folder}/{name}/" if name else f"{folder}/"
            yield from [Node(parent, f"{folder}/", ((name, "cyan"),))] * bool(name)
            for key in keys:
                mark = (
                    ("✗", "red")
                    if rows[key]["category"] == "failure"
                    else ("○", "yellow")
                    if needs_review(rows[key])
                    else ("•", "green")
                )
                yield Node(parent + key, parent, (mark, (" " + rows[key]["text"], "")))


class KnowledgePane(LessonsPane):
    """The page of lessons with a graph in the place of its list."""

    HELP: ClassVar[Any] = (
        ("arrows", "choose a box"),
        ("h j k l", "pan; so do the wheel and a drag"),
        ("0", "return to the chosen box"),
        ("+ -", "longer or shorter labels"),
        ("Enter", "show or hide the lesson in full"),
        ("Space b", "its text a page down, up"),
        *DECISION_KEYS,
        ("Esc", "back to the list"),
        ("q", "close"),
    )
    HINT = "Enter inspect  hjkl pan  + - zoom  / filter  Esc back"
    DEFAULT_CSS = "KnowledgePane > GraphView { height: 2fr; } KnowledgePane > .list { display: none; }"

    def __init__(self, client: NodeClient, subject: Row | None = None) -> None:
        super().__init__(client, subject)
        self.graph, self._boxes, self._cursor, self._inspects = GraphView(), list[Node](), "", False

    def compose(self) -> ComposeResult:
        """Put the graph above the lesson."""
        for part in super().compose():
            yield from (self.graph, part) if part is self.detail else (part,)

    @property
    def chosen(self) -> Row | None:
        """The lesson of the chosen box."""
        return self.rows.get(self._cursor.rpartition("/")[2])

    def is_listed(self, row: Row) -> bool:
        """Show the known failures too, since they are about files, and no rules."""
        return row["category"] in ("lesson", "failure") and (self._shows_all or row["state"] != "muted")

    def draw(self) -> None:
        """Show the graph; the cursor begins at the first lesson."""
        self._boxes = list(lesson_nodes(self.rows))
        if all(node.key != self._cursor for node in self._boxes):
            self._cursor = next((node.key for node in self._boxes if not node.key.endswith("/")), "")
        self.graph.show(self._boxes, self._cursor)
        self.graph.display, self.detail.display = bool(self._boxes), self._inspects or not self._boxes
        super().draw()

    def press(self, key: str, event: events.Key) -> bool:
        """Pan, choose, or show the lesson, which an approval needs."""
        keys = [node.key for node in self._boxes]
        if key == "escape" and not self.words:
            self.post_message(ShowPane("lessons", self.origin))
        elif key in _PANS:
            self.graph.press(_PANS[key])
        elif key in ("up", "down", "left", "right") and keys:
            at = keys.index(self._cursor)
            child = next((node.key for node in self._boxes if node.parent == self._cursor), None)
            self._cursor = {
                "up": keys[max(0, at - 1)],
                "down": keys[min(len(keys) - 1, at + 1)],
                "left": self._boxes[at].parent,
                "right": child,
            }[key] or self._cursor
        elif key == "enter" or (key == "a" and not self._inspects):
            self._inspects = not self._inspects
        elif key != "g":
            return super().press(key, event)
        self.draw()
        return True

    def on_graph_view_clicked(self, click: GraphView.Clicked) -> None:
        """Choose a box."""
        click.stop()
        self._cursor = click.key
        self.end_question()
        self.draw()
