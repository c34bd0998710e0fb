"""Tests of addresses, bindings, the proof of a caller, and roles in rules and records."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from mesh.base.errors import Refused, Usage
from node.base.journal.coordination_stats import coordination_stats
from node.base.operations.caller import CallingAgent, Process, ProcessKey
from node.coordination.roles.address import (
    Address,
    Holder,
    check_not_reserved,
    holders_of,
    parse_role_untrusted,
    resolve_untrusted,
)
from node.coordination.roles.bindings import Binding, LocalSession, assigned, followed, winner_over, with_binding
from node.coordination.roles.handlers import suggest
from node.coordination.roles.proof import calling_session
from node.coordination.roles.service import bindings_file
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import compile_rules
from node.sessions.status.session_list import RunningSession


def holder(session: str, role: str = "", project: str = "shop", since_ms: int = 1, node: str = "b", **more) -> Holder:
    return Holder(node, node, "claude", session, project, role=role, since_ms=since_ms, **{"status": "working", **more})


def local(session: str, folder: str = "/shop", **more) -> LocalSession:
    return LocalSession(("claude", session), more.pop("project", "shop"), folder, **more)


def to_session(role: str, session: str, since_ms: int = 1, **more) -> Binding:
    return Binding(role, "shop", since_ms, "claude", session, **more)


def roles_by_session(bindings, sessions, elsewhere=()) -> dict[str, str]:
    return {key[1]: one.role for key, one in assigned(bindings, sessions, elsewhere).items()}


@pytest.mark.parametrize(
    "text",
    ["", "1st", "a b", "impl@", "/impl", "x" * 33, "impl\nuser", "\u0456mpl", "\u212aey", "impl@a\u202e", "deadbeef"],
)
def test_a_role_is_one_plain_word(text: str):
    with pytest.raises(Usage):
        parse_role_untrusted(text)


@pytest.mark.parametrize(
    "role",
    [
        "person",
        "supervisor",
        "user",
        "human",
        "system",
        "hivemesh",
        "user-2",
        "users",
        "hive_mesh",
        "hivemesh-gate",
        "your-user",
        "sy5tem",
    ],
)
def test_roles_that_pass_for_a_person_or_the_program_are_reserved(role: str):
    with pytest.raises(Refused):
        check_not_reserved(role)
    check_not_reserved("user-docs")


def test_an_address_means_a_held_role_before_an_id_and_no_project_but_the_senders():
    sessions = [
        holder("cafe1111-0", "impl"),
        holder("cafe2222-0", "impl", "blog"),
        holder("face3333-0", "docs", "blog"),
        holder("0123abcd-0", "face"),
    ]
    assert [
        str(resolve_untrusted(text, sessions, "shop"))
        for text in ("Impl", "impl@blog", "docs", "nobody", "cafe1", "face", "person")
    ] == ["impl@shop", "impl@blog", "docs@shop", "nobody@shop", "cafe1111-0", "face@shop", "person"]
    for text in ("impl", "cafe", "9999", "abcdef012345"):
        with pytest.raises(Usage):
            resolve_untrusted(text, sessions)


def test_a_role_reaches_a_clone_with_another_name_but_no_other_project_from_its_template():
    clone = Holder("n", "n", "claude", "a", "laden", role="impl", repository="o1 r1")
    sibling = Holder("n", "n", "claude", "b", "blog", role="impl", repository="o2 r1", since_ms=9)
    address = resolve_untrusted("impl", [clone, sibling], "shop", "o1 r1")
    assert holders_of(address, [clone, sibling]) == [clone]
    assert holders_of(address, [sibling]) == []
    assert holders_of(Address("impl"), [sibling], "shop") == []


def test_the_newest_running_holder_gets_the_mail_and_only_folders_share_a_role():
    folders = [holder("a", "impl", since_ms=3, by="cwd", stale=True), holder("b", "impl", since_ms=2, by="cwd")]
    assert [one.session for one in holders_of(Address("impl"), [*folders, holder("c", "impl", since_ms=1)])] == [
        "b",
        "a",
    ]
    bound = [
        holder("d", "impl", since_ms=4),
        holder("e", "impl", since_ms=5, status="ended"),
        holder("f", "impl", "blog", 9),
    ]
    assert [one.session for one in holders_of(Address("impl"), [*folders, *bound], "shop")] == ["d"]


def test_a_sessions_binding_beats_its_folders_and_the_nearest_folder_counts():
    bindings = [
        Binding("all", "shop", 1, folder="/shop"),
        Binding("app", "shop", 1, folder="/shop/app"),
        to_session("own", "a"),
    ]
    sessions = [
        local("a", "/shop/app"),
        local("b", "/shop/app/x"),
        local("c", "/shop/application"),
        local("d", "/elsewhere"),
    ]
    assert roles_by_session(bindings, sessions) == {"a": "own", "b": "app", "c": "all"}


def test_a_folders_role_rests_while_a_session_that_got_it_later_runs():
    bindings, lost = with_binding(
        [Binding("impl", "shop", 1, folder="/shop"), to_session("impl", "a", 2)], to_session("impl", "b", 3)
    )
    assert [one.session for one in lost] == ["a"]
    assert roles_by_session(bindings, [local("a"), local("b")]) == {"b": "impl"}
    assert roles_by_session(bindings, [local("a")])["a"] == "impl"
    assert "a" not in roles_by_session(bindings, [local("a")], [holder("x", "impl", since_ms=4)])


def test_of_two_machines_exactly_one_keeps_a_role_also_at_equal_times():
    assert winner_over(to_session("impl", "a"), [holder("b", "impl", node="b")], "a") is None
    assert winner_over(to_session("impl", "b"), [holder("a", "impl", node="a")], "b")
    rivals = [
        holder("b", "impl", "blog", 2),
        holder("c", "impl", since_ms=2, status="ended"),
        holder("a", "impl", since_ms=2),
    ]
    assert winner_over(to_session("impl", "a"), rivals, "a") is None


def test_a_binding_follows_its_process_but_not_into_another_project_or_to_a_session_with_a_role():
    bound = to_session("impl", "old", process="7 70")
    assert followed([bound], [local("new", process="7 70")]) == [replace(bound, session="new")]
    assert followed([bound], [local("old", process="8 80")]) == [replace(bound, process="8 80")]
    for other in (local("new", process="7 71"), local("new", process="7 70", project="blog"), local("new")):
        assert followed([bound], [other]) == [bound]
    assert followed([bound, to_session("docs", "new")], [local("new", process="7 70")])[0] == bound


def test_the_topmost_session_calls_but_never_one_above_a_task():
    chain = [Process(ProcessKey(pid, 0), marked=pid > 1, task="t" * (pid > 1)) for pid in (3, 2, 1)]
    running = [RunningSession(("claude", f"s{pid}"), pid) for pid in (1, 2)]
    assert calling_session(CallingAgent(chain[0].key), chain, running) == running[0]
    assert calling_session(CallingAgent(chain[0].key, "t"), chain, running) == running[1]
    assert calling_session(CallingAgent(chain[0].key, "t"), chain, running[:1]) is None


def test_a_sub_agents_thread_of_codex_means_its_session():
    running = [RunningSession(("codex", name), 5, in_turn=True, threads=frozenset({f"sub-{name}"})) for name in "ab"]
    assert calling_session(CallingAgent(ProcessKey(5, 0), server=5, session="sub-b"), [], running) == running[1]


def test_rules_see_the_role_without_the_node_and_are_cautious_with_a_damaged_file(tmp_path: Path):
    compiled, path = (
        compile_rules(["deny tool=Edit role=critic", "allow tool=Read role=critic"]),
        tmp_path / "home/gate/roles.json",
    )

    def verdicts(session: str, folder: Path = tmp_path / "shop") -> list[str]:
        call = {
            "agent": "claude",
            "session": session,
            "cwd": str(folder),
            "tool_input": {"file_path": str(folder / "a")},
            "remember": False,
        }
        return [check_call(str(path.parent), compiled, tool=tool, **call)["verdict"] for tool in ("Edit", "Read")]

    assert verdicts("a") == ["none", "none"]
    bindings = [
        to_session("critic", "a"),
        to_session("impl", "b"),
        Binding("critic", "blog", 1, folder=str(tmp_path / "blog")),
    ]
    bindings_file(str(path)).write(bindings)
    assert bindings_file(str(path)).state == bindings
    assert verdicts("a") == verdicts("c", tmp_path / "blog/src") == ["deny", "allow"]
    assert verdicts("b", tmp_path / "blog") == verdicts("c", tmp_path / "blogs") == ["none", "none"]
    path.write_text("{")
    assert verdicts("b") == ["deny", "none"]


def test_suggestions_come_from_title_and_folder_and_are_free():
    assert [role for role, _ in suggest("shop", "shop-api", "main", "Review the login", {"impl"})] == [
        "reviewer",
        "api",
        "tester",
        "planner",
    ]
    assert suggest("shop", "admin", "", "the latest docker file", ())[0][0] == "impl"


def test_statistics_count_the_messages_that_were_sent_in_the_period():
    rows = [
        {"event": "mail.sent", "message": "a", "kind": "handoff"},
        {"event": "mail.sent", "message": "b", "kind": "pause"},
        {"event": "mail.shown", "message": "a", "took_ms": 900},
        {"event": "mail.shown", "message": "b", "took_ms": 100},
        {"event": "mail.taken", "message": "a"},
        {"event": "mail.shown", "message": "earlier", "took_ms": 99_000},
        {"event": "claim.taken", "mode": "exclusive"},
        {"event": "gate.decided", "source": "claim", "verdict": "deny"},
        {"event": "gate.decided", "source": "rule", "verdict": "ask"},
    ]
    found = coordination_stats(rows, ["pause"])
    assert [found["mail"][name] for name in ("sent", "shown", "shown_median_ms", "shown_p95_ms")] == [2, 3, 100, 900]
    assert (found["handoffs"], found["interrupts"]) == (
        {"sent": 1, "taken": 1, "done": 0},
        {"sent": 1, "shown": 1, "done": 0},
    )
    assert (found["claims"]["exclusive"], found["conflicts"]) == (1, {"asked": 0, "denied": 1})
