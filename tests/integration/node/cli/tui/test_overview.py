"""The layout of graphs, the overview, and the form for a goal."""

from __future__ import annotations

from typing import Any

import pytest
from textual import events

from node.cli.tui.dialogs import Field
from node.cli.tui.graph import Node, draw_graph
from node.cli.tui.graph_view import PAN_COLUMNS
from node.cli.tui.overview import JOBS, job_entries
from node.cli.tui.panes.knowledge import lesson_nodes
from node.cli.tui.tree import View
from tests.integration.node.cli.tui.test_app import HOSTILE, B, click, screen
from tests.integration.node.cli.tui.test_job_panes import running_job
from tests.support.fakes.answers import NOTE
from tests.support.fakes.fleet_screen import by_menu, on_asyncio, press, row, sample, shows, state_of, text_of, until

TREE = """\
╭──────╮   ┏━━━┓   ╭───╮
│ 界界 ├─┬─┨ a ┠─┬─┤ b │
╰──────╯ │ ┗━━━┛ │ ╰───╯
         │       │ ╭───╮
         │       ╰─┤ c │
         │         ╰───╯
         │ ╭───╮
         ├─┤ d │
         │ ╰───╯
         │ ╭───╮
         ╰─┤ e │
           ╰───╯
╭──────╮
│ too… │
╰──────╯"""


def test_a_tree_is_drawn_with_wide_and_long_labels():
    parents = {"界界": None, "a": "界界", "b": "a", "c": "a", "d": "界界", "e": "界界", "too long": "gone"}
    graph = draw_graph([Node(key, parent, ((key, ""),)) for key, parent in parents.items()], "a", 4)
    assert "\n".join("".join(text for text, _ in line).rstrip() for line in graph.lines) == TREE
    assert (graph.boxes["c"], draw_graph([], None).lines) == ((19, 3, 5, 3), [])


def test_steps_follow_what_they_wait_for_and_a_job_of_an_unknown_form_is_left_out():
    job = running_job() | {"node": "n", "name": "mini"}
    chained = job | {"job": "k", "steps": [step | {"plan_stage": 1} for step in job["steps"]]}
    found = job_entries([job | {"steps": [{"step": 1}]}, chained, job | {"state": "accepted"}], View())
    assert [(one.key, one.parent) for one in found] == [
        (JOBS, None),
        ("job/k", JOBS),
        ("job/k/a", "job/k"),
        ("job/k/b", "job/k/a"),
    ]
    assert [one.hidden for one in job_entries([chained], View(folded={"job/k", "job/k/a"}))] == [0, 2]
    assert [one.name for one in job_entries([job | {"state": "accepted"}], View(search="SHOP"))][2:] == [
        "stage 1",
        "a",
        "stage 2",
        "b",
    ]


async def mouse(app: Any, *steps: tuple[type[events.MouseEvent], int, int]) -> None:
    for kind, x, y in steps:
        app.post_message(kind(None, x, y, 0, 0, 1, False, False, False))
    await press(app)


@on_asyncio
async def test_the_graph_is_walked_panned_and_clicked():
    state = sample()
    state.rows[1]["subagents"][2]["title"] = HOSTILE
    async with screen(state) as app:
        await press(app, B, "T", *"jjllh")
        await shows(app, "┨ ● find callers", "started by api", "checkout   /home/ana/shop")
        assert "\x1b" not in text_of(app)
        await press(app, *by_menu("return"), "shift+right")
        left = app.graph.corner.x
        await press(app, "shift+left")
        await mouse(app, (events.MouseScrollDown, 5, 5))
        assert app.graph.corner == (left - PAN_COLUMNS, 3)
        await mouse(app, (events.MouseDown, 30, 8), (events.MouseMove, 70, 2), (events.MouseUp, 70, 2))
        assert (app.graph.corner, app.sidebar.chosen.name) == ((0, 9), "find callers")
        await click(app, 30, 1)
        await shows(app, "┨ ○ logs")
        beside_inspector = app.graph.size
        await press(app, *by_menu("panel"))
        await until(
            "the inspector is hidden", lambda: "terminal-log" not in text_of(app) and app.graph.size != beside_inspector
        )
        await press(app)  # The graph moves when it learns of its new size.
        await click(app, 30, next(y for y, line in enumerate(text_of(app).splitlines()) if "○ logs" in line))
        await until("the terminal is open", lambda: app.pane)
        assert (type(app.pane).__name__, app.sidebar.chosen.name) == ("TerminalPane", "logs")


def test_a_field_of_several_rows_edits_by_lines_and_shows_its_cursor():
    field = Field("text", "goal", "first line\nab\nthird", rows=3)
    assert [field.move(1), field.move(-1), field.move(-1), field.move(-1)] == [False, True, True, False]
    field.press("ctrl+k")
    field.move(1)
    field.press("home")
    field.insert("\t界 word ")
    assert field.value == "fi\n\t界 word ab\nthird"
    lines = field.lines(10, 3, focused=True)
    assert ["".join(text for text, _ in line).strip() for line in lines] == ["界", "word ab", "third"]
    assert lines[1][1] == ("a", "reverse")


def test_lessons_that_share_a_file_stand_behind_it():
    lesson = {"sentence": "t", "category": "lesson", "state": "mine"}
    nodes = lesson_nodes(
        {
            "1": lesson | {"files": ["src/a/x.py", "README"]},
            "2": lesson | {"files": ["src/a/x.py"] * 2},
            "3": lesson | {"files": []},
        }
    )
    assert [node.key for node in nodes] == [
        "(root)/",
        "(root)/3",
        "(root)/README/",
        "(root)/README/1",
        "src/",
        "src/a/x.py/",
        "src/a/x.py/1",
        "src/a/x.py/2",
    ]


@on_asyncio
async def test_lessons_are_filtered_and_drawn_by_folders_and_files():
    cents = NOTE | {"category": "lesson", "text": "Use cents", "files": ["src/tax.py"]}
    gen = cents | {"lesson": "les-9", "text": "Run make gen", "files": []}
    async with screen(state_of(row("lead")), size=(120, 30)) as app:
        app.client.answers |= {
            "hive.lessons": [cents, gen],
            "lesson.contents": [],
            "job.profile.show": {"project": "shop"},
        }
        await press(app, *by_menu("lessons"))
        await shows(app, "Use cents", "Run make gen")
        await press(app, "/", *"tax.py", "enter")
        await shows(app, "Lessons with tax.py", "shop: 1 lesson,")
        assert "Run make gen" not in text_of(app)
        await press(app, "escape", "tab")
        await shows(app, "◉ (root)", "◉ src", "tax.py", "Run make gen")


@pytest.mark.parametrize(
    ("keys", "verb", "more"),
    [
        (("y", "enter"), "lesson.accept", {"contents": ["seen"]}),
        (("n", "enter"), "lesson.reject", {"mute": True}),
        (("x", "y"), "lesson.remove", {}),
    ],
)
@on_asyncio
async def test_a_lesson_is_decided_on_only_after_its_question(
    keys: tuple[str, str], verb: str, more: dict[str, object]
):
    lesson = NOTE | {"category": "lesson", "text": "Use cents", "files": []}
    contents = [lesson | {"id": lesson["lesson"], "content": "seen"}]
    async with screen(state_of(row("lead")), size=(120, 30)) as app:
        app.client.answers |= {
            "hive.lessons": [lesson],
            "lesson.contents": contents,
            "job.profile.show": {"project": "shop"},
        }
        app.client.answers[verb] = {}
        await press(app, *by_menu("lessons"))
        await shows(app, "Use cents", "applies")
        await press(app, keys[0])
        assert not app.client.asked(verb)
        await press(app, keys[1])
        assert await until(verb, lambda: app.client.asked(verb)) == [{"lessons": [lesson["lesson"]], **more}]
