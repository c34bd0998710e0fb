"""The table of the fleet, and the templates of ``--format``."""

from __future__ import annotations

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.errors import Usage
from node.base.operations.terminal_names import terminal_row
from node.cli.commands.fleet.command import ENDED_PUBLISHED_MAX, _answer_hint, _cut, tree_lines
from node.cli.commands.fleet.format import FIELDS, formatted
from node.cli.shared.sessions.fleet_table import addresses, git_words, pipe_lines, screen_lines, short_id, totals_line
from node.cli.text_width import width_of
from node.sessions.handlers import no_session
from node.sessions.status import summary
from tests.unit.node.sessions.fleet.test_filter import NOW_MS, row


def test_machines_with_as_many_ended_sessions_as_are_published_may_have_more() -> None:
    assert ENDED_PUBLISHED_MAX == summary.ENDED_PUBLISHED_MAX
    mini, tower = ({"name": name, "node": name * 6, "status": "ended"} for name in ("mini", "tower"))
    full = [mini] * ENDED_PUBLISHED_MAX + [tower] * (ENDED_PUBLISHED_MAX - 1) + [tower | {"status": "working"}]
    assert [name.partition("~")[0] for name in _cut(full)] == ["mini"]


def test_ids_are_as_long_as_it_takes_to_tell_them_apart() -> None:
    ids = {"01a2a971-29bd-7971", "01a2a971-2cf4-72e2", "3f1c9a52-6d0b-4c1e"}
    assert sorted(short_id(session, ids) for session in ids) == ["01a2a971-29", "01a2a971-2c", "3f1c9a52"]


def subagent(name: str, status: str, parent: str | None = None) -> dict[str, object]:
    return {
        "id": name,
        "parent": parent,
        "depth": 2 if parent else 1,
        "kind": "Explore",
        "title": name,
        "status": status,
        "doing": None,
    }


MORNING = [
    row(
        "9d41c07a-1",
        "ended",
        7,
        title="Upgrade the payment client to version 4",
        health=["died"],
        last_words="Now the tests. " * 16,
    ),
    row(
        "77aa01bc-1",
        title="請求書の丸め誤差を修正する" * 3,
        doing="Bash: pytest\x1b[2J",
        project="storefront",
        subagents_omitted=0,
        subagents=[
            subagent("find callers", "ended"),
            subagent("read docs", "working", "find callers"),
            subagent("over", "ended"),
        ],
    ),
    row(
        "3f1c9a52-1",
        "needs_you",
        1,
        title="Fix VAT rounding in invoices",
        waiting_for="Bash: make release",
        name="mac-mini",
        cost_usd=1.2,
    ),
    row("5be2d810-1", "your_turn", 2, title="Rename the queue", last_words="Done.", stale=True, age_s=300),
]


@pytest.mark.parametrize("columns", [80, 160])
def test_the_morning_fits_the_terminal_in_the_order_of_urgency(columns: int) -> None:
    lines = screen_lines(MORNING, {"3f1c9a52-1": "hivemesh allow abc"}, NOW_MS / 1000, columns=columns, colour=False)
    text = "\n".join(lines)
    assert max(map(width_of, lines)) <= columns
    wanted = [
        "needs_you",
        "Fix VAT rounding",
        "make release",
        "hivemesh allow abc",
        "your_turn",
        "not heard for 5m",
        "Done.",
        "pytest\\x1b",
    ]
    places = [
        text.index(one)
        for one in (*wanted, "find callers", "      └ working", " 7h ", "Upgrade the pay", '[died] "Now the tests')
    ]
    assert places == sorted(places)
    assert "over" not in text
    assert ("COST" in lines[0]) == (columns == 160)


def test_the_hint_names_the_session_as_the_table_does() -> None:
    asking = MORNING[2]
    item = {"id": "abc", "node": asking["node"], "session": asking["session"], "task": None, "kind": "permission"}
    item |= {"mode": "dialog", "can_answer": True, "how": "hivemesh allow abc"}
    usual = "to answer: hivemesh allow 3f1c9a52, or hivemesh deny 3f1c9a52"
    assert _answer_hint(asking, "3f1c9a52", [item]) == (usual, True)
    for other in ({"kind": "question"}, {"mode": "decision"}, {"can_answer": False}):
        assert _answer_hint(asking, "3f1c9a52", [item | other]) == ("to answer: hivemesh inbox", True)
    elsewhere = "answer it in its terminal on mac-mini"
    assert _answer_hint(asking, "3f1c9a52", [item | {"kind": "problem"}]) == (elsewhere, False)


def test_format_fills_fields() -> None:
    assert (
        formatted(r"{project:<6}|{session:.4}\t{cost_usd:>5.2f} {{{doing}}} {stale}", MORNING[2])
        == "proj  |3f1c\t 1.20 {-} false"
    )
    assert formatted("{title}", {"title": "{cwd}\n"}) == "{cwd}\\n"


@pytest.mark.parametrize("template", ["{project.__class__}", "{tokens[input]}", "{}", "{0}", "{project!r}", "{nope}"])
def test_format_names_the_fields_for_anything_else(template: str) -> None:
    with pytest.raises(Usage) as error:
        formatted(template, {})
    assert "project, title" in error.value.hint


@given(st.sampled_from(FIELDS), st.text("<>^.f019{}", max_size=6))
def test_format_fails_only_as_wrong_usage(name: str, spec: str) -> None:
    for one in MORNING:
        with suppress(Usage):
            assert len(formatted(f"{{{name}:{spec}}}", one)) < 1100


GIT = {"branch": "fix/vat", "ahead": 2, "behind": 0, "changed": 3, "untracked": 1, "conflicts": 0, "at": None}


def terminal(name: str, id_: str, /, **more: object) -> dict[str, object]:
    empty = {
        "session": None,
        "agent": "shell",
        "model": None,
        "branch": None,
        "context_pct": None,
        "cwd": "/home/ana/code/work/shop",
        "tokens": {},
    }
    return row("", "unknown") | empty | {"terminal": id_ * 26, "terminal_name": name} | more


TERMINALS = [
    MORNING[2] | {"terminal": "a" * 26, "terminal_name": "api", "git": GIT},
    MORNING[1] | {"git": GIT | {"branch": None, "conflicts": 4}},
    terminal("Shell", "b", git=GIT | {"branch": "long\x1b[2J" * 20, "ahead": None, "changed": 0, "untracked": 0}),
    terminal("shell", "c", name="tower", node="t" * 26, parent="a" * 26),
    terminal("a name that is too long for its column", "d", status="ended"),
]


@pytest.mark.parametrize("columns", [80, 200])
def test_the_table_shows_an_id_for_each_row_and_its_git_state(columns: int) -> None:
    assert addresses(TERMINALS) == ["api", "77aa01bc", "mini:Shell", "tower:shell", "dddddddd"]
    lines = screen_lines(TERMINALS, {}, NOW_MS / 1000, columns=columns, colour=False)
    text = "\n".join(lines)
    assert max(map(width_of, lines)) <= columns
    for wanted in (*addresses(TERMINALS), "↑2 ~3 ?1 !4", "clean", "…/code/work/shop", "a name that"):
        assert wanted in text
    assert ("fix/vat" in text) == (columns == 200), "below a waiting session stands only its request"
    assert ("\x1b" in text, "None" in text, "GIT" in lines[0]) == (False, False, columns == 200)
    assert totals_line(TERMINALS) == "1 needs_you, 1 working, 2 open, 1 ended"


def test_a_pipe_keeps_its_columns_for_terminals() -> None:
    head, asking, _, shell, *_ = pipe_lines(TERMINALS, NOW_MS / 1000)
    assert head.split() == pipe_lines(MORNING, 0)[0].split()
    assert "[terminal api] [git: 2 ahead, 3 changed, 1 untracked] Bash: make release" in asking
    assert (shell.split()[0], shell.split()[4]) == ("unknown", "bbbbbbbb")
    assert formatted("{terminal_name} {session} {git}", TERMINALS[2]) == "Shell - clean"
    assert git_words(TERMINALS[1]["git"]) == "2 ahead, 3 changed, 1 untracked, 4 in conflict"


def test_the_tree_nests_sub_agents_and_started_terminals() -> None:
    lines = tree_lines(TERMINALS, columns=80, colour=False)
    assert max(map(width_of, lines)) <= 80
    assert [line[:24].rstrip() for line in lines[:4] + lines[-6:]] == [
        "proj",
        "└ mac-mini~k7q2",
        "  ├ needs_you  api  clau",
        "  │ └ open       on towe",
        "storefront",
        "└ mini~k7q2",
        "  └ working    77aa01bc",
        "    ├ ended      Explore",
        "    │ └ working    Explo",
        "    └ ended      Explore",
    ]
    circle = [
        terminal("a", "a", parent="b" * 26),
        terminal("b", "b", parent="a" * 26),
        terminal("c", "c", parent="c" * 26),
    ]
    assert len(tree_lines(circle, columns=None, colour=True)) == 5


def test_commands_for_sessions_take_the_name_of_a_terminal() -> None:
    found = [terminal_row(TERMINALS, text) for text in ("API", "tower:shell", "d" * 8, "ddd", "")]
    assert found == [TERMINALS[0], TERMINALS[3], TERMINALS[4], None, None]
    with pytest.raises(Usage, match="several terminals"):
        terminal_row(TERMINALS, "shell")


@pytest.mark.parametrize(
    ("agent", "status", "words"),
    [
        ("codex", "unknown", "no session yet"),
        ("codex", "ended", "no agent runs"),
        ("shell", "unknown", "no agent runs"),
    ],
)
def test_a_terminal_without_a_session_names_the_cause(agent: str, status: str, words: str) -> None:
    terminal = {"terminal": "uxosq2n4zysj", "terminal_name": "api", "agent": agent, "status": status}
    assert words in no_session(terminal).message
