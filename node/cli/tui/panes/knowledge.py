"""Main pane with the lessons as a graph: folders, their files, and the lessons about each file."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from textual.app import ComposeResult

from node.cli.commands.lesson.list_add_remove import needs_review
from node.cli.tui.client import NodeClient
from node.cli.tui.graph import Node
from node.cli.tui.graph_view import GraphView
from node.cli.tui.keys import Command
from node.cli.tui.panes.lessons import LessonsPane, Row

ROOT = "(root)"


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
                yield Node(parent + key, parent, (mark, (" " + rows[key]["sentence"], "")))


class KnowledgePane(LessonsPane):
    """The page of lessons with a graph in the place of its list."""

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

    def draw(self) -> None:
        """Show the graph; the cursor begins at the first lesson."""
        self._boxes = list(lesson_nodes(self.rows))
        if all(node.key != self._cursor for node in self._boxes):
            self._cursor = next((node.key for node in self._boxes if not node.key.endswith("/")), "")
        self.graph.show(self._boxes, self._cursor)
        self.graph.display, self.detail.display = bool(self._boxes), self._inspects or not self._boxes
        super().draw()

    def view_commands(self) -> Iterator[Command]:
        """Show the lesson, go back to the list, pan and zoom."""
        yield Command("enter", "Show or hide the lesson in full", self._inspect, "hide" if self._inspects else "read")
        to_list = self.opener("lessons", self.origin)
        yield Command("tab", "List them", to_list, "list")
        if not self.words:
            yield Command("back", "", to_list)
        yield from self.graph.commands()

    def _inspect(self) -> None:
        self._inspects = not self._inspects
        self.draw()

    def ask_about(self, name: str, row: Row) -> None:
        """Show a lesson before it is accepted."""
        if name == "allow" and not self._inspects:
            self._inspect()
        else:
            super().ask_about(name, row)

    def navigate(self, name: str) -> bool:
        """Choose a box."""
        keys = [node.key for node in self._boxes]
        if name not in ("up", "down", "left", "right") or not keys:
            return super().navigate(name)
        at = keys.index(self._cursor)
        self._cursor = {
            "up": keys[max(0, at - 1)],
            "down": keys[min(len(keys) - 1, at + 1)],
            "left": self._boxes[at].parent,
            "right": next((node.key for node in self._boxes if node.parent == self._cursor), None),
        }[name] or self._cursor
        self.draw()
        return True

    def on_graph_view_clicked(self, click: GraphView.Clicked) -> None:
        """Choose a box."""
        click.stop()
        self._cursor = click.key
        self.end_question()
        self.draw()
