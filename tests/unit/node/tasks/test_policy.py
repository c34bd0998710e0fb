"""Who may run tasks here: every combination of role, owner, state and setting."""

from __future__ import annotations

import itertools
import shlex
from dataclasses import replace

import pytest

from mesh.base.names import NodeId, OwnerId
from mesh.base.ports import Member
from node.base.config.policy_rules import TaskCaps, person_text, read_line
from node.base.config.run_settings import RunSettings
from node.base.messages.agents import AgentSpec
from node.base.messages.tasks import TaskSpec
from node.base.messages.terminals import TerminalSpec
from node.tasks.policy import Allow, Ask, Deny, check_requester, decide

SPEC = TaskSpec(1, (b"true",), "", None, None, 60)


OTHER = OwnerId(b"p" * 16)


def member(
    name: str, *, mine: bool = True, roles: tuple[str, ...] = ("member", "worker"), state: str = "live"
) -> Member:
    node = NodeId(name.encode().ljust(16, b"."))
    return Member(
        node,
        b"k" * 32,
        name,
        OwnerId(b"o" * 16) if mine else OTHER,
        "Ana" if mine else "Ben",
        mine,
        frozenset(roles),
        state,
        1,
        True,
        (),
        None,
    )


def test_only_allowed_combinations_run_a_task():
    """Every request is denied except those of the owner's own live machines with the role member."""
    allowed = []
    roles = [("member",), ("viewer",), ("relay",), ("admin",), ("member", "admin"), ()]
    states = ["live", "stale", "gone", "expelled", "expired"]
    for runs, mine, role, state in itertools.product(("mine", "ask", "off", "nonsense"), (True, False), roles, states):
        verdict = decide(
            RunSettings(runs=runs),
            member("mini"),
            member("laptop", mine=mine, roles=role, state=state),
            SPEC,
            sandbox=False,
        )
        nothing = check_requester(
            RunSettings(runs=runs), member("mini"), member("laptop", mine=mine, roles=role, state=state)
        )
        assert nothing == (verdict if isinstance(verdict, Deny) else None)
        if not isinstance(verdict, Deny):
            allowed.append((runs, mine, role, state))
            assert isinstance(verdict, Allow if runs == "mine" else Ask)
        else:
            assert verdict.reason
            assert verdict.detail
    assert set(allowed) == set(
        itertools.product(("mine", "ask"), (True,), [("member",), ("member", "admin")], ["live", "stale", "gone"])
    )


def test_the_task_of_an_agent_needs_a_sandbox_or_an_approval():
    """An agent that must ask for each command here must not run commands as the same user elsewhere."""
    me, laptop = member("mini"), member("laptop")
    person = person_text("Ana", me.owner)
    for lines, sandbox, expected in (
        ((), True, Allow),
        ((), False, Ask),
        ((f"allow owner={shlex.quote(person)}",), False, Ask),
        ((f"allow owner={shlex.quote(person)} project=shop",), False, Allow),
        ((f"deny owner={shlex.quote(person)} project=shop",), False, Deny),
    ):
        policy = RunSettings(runs="mine", policy=tuple(map(read_line, lines)))
        assert (
            type(
                decide(policy, me, laptop, TaskSpec(1, (b"x",), "shop", None, None, 60), sandbox=sandbox, by_agent=True)
            )
            is expected
        )


@pytest.mark.parametrize(
    ("settings", "me", "spec", "reason"),
    [
        (RunSettings(runs="mine"), member("mini", roles=("member",)), SPEC, "not_a_worker"),
        (RunSettings(runs="mine", sandbox="require"), member("mini"), SPEC, "sandbox"),
        (RunSettings(runs="mine"), member("mini"), TaskSpec(255, (b"x",), "", None, None, 60), "kind"),
        (RunSettings(runs="mine"), member("mini"), TaskSpec(1, (b"x",), "", None, None, 60, ("UNLISTED",)), "env"),
        (RunSettings(), member("mini"), SPEC, None),
    ],
)
def test_the_request_can_only_restrict(settings: RunSettings, me: Member, spec: TaskSpec, reason: str | None):
    verdict = decide(settings, me, member("laptop"), spec, sandbox=False)
    assert (verdict.reason if isinstance(verdict, Deny) else None) == reason


def test_a_machine_outside_the_mesh_is_denied():
    verdict = decide(RunSettings(runs="mine"), member("mini"), None, SPEC, sandbox=True)
    assert isinstance(verdict, Deny)
    assert verdict.reason == "not_a_member"


def settings(*lines: str, **more: str) -> RunSettings:
    return RunSettings(
        policy=tuple(read_line(line.replace("BEN", person_text("ben", OTHER))) for line in lines), **more
    )  # type: ignore[arg-type]


HELD = TaskCaps(sandbox=True, network="on")


@pytest.mark.parametrize(
    ("policy", "verdict"),
    [
        (settings("allow owner=BEN"), Allow(HELD)),
        (settings("ask owner=BEN"), Ask(HELD)),
        (settings("allow role=member"), Allow(HELD)),
        (settings("allow owner=BEN network=host timeout=1m"), Allow(TaskCaps(True, "host", 60))),
        (settings("allow owner=BEN project=shop", "ask owner=BEN"), Ask(HELD)),
        (settings("deny owner=BEN", "allow role=member"), "policy"),
        (settings("deny owner=BEN project=shop", "allow role=member"), Allow(HELD)),
        (settings("allow role=admin"), "other_person"),
        (settings(runs="mine"), "other_person"),
        (settings("allow owner=BEN", runs="off"), Allow(HELD)),
    ],
)
def test_the_first_matching_line_decides_about_another_person(policy: RunSettings, verdict: Allow | Ask | str):
    found = decide(policy, member("mini"), member("laptop", mine=False), SPEC, sandbox=True)
    assert (found.reason if isinstance(found, Deny) else found) == verdict
    assert (check_requester(policy, member("mini"), member("laptop", mine=False)) is None) is not isinstance(
        verdict, str
    )
    if not isinstance(verdict, str):
        without_sandbox = decide(policy, member("mini"), member("laptop", mine=False), SPEC, sandbox=False)
        assert isinstance(without_sandbox, Deny)
        assert without_sandbox.reason == "sandbox", "another person's work never runs without one"


@pytest.mark.parametrize(
    ("policy", "agent", "reason"),
    [
        (settings("allow owner=BEN"), "claude", "lend_key"),
        (settings("allow owner=BEN lend_key=no"), "claude", "lend_key"),
        (settings("allow owner=BEN agent=claude lend_key=yes"), "claude", None),
        (settings("allow owner=BEN agent=claude lend_key=yes"), "codex", "other_person"),
        (settings("allow owner=BEN lend_key=yes cost_usd=5"), "claude", None),
        (settings("allow owner=BEN lend_key=yes cost_usd=5"), "codex", None),
    ],
)
def test_another_persons_agent_needs_a_line_with_lend_key(policy: RunSettings, agent: str, reason: str | None):
    spec = TaskSpec(2, (), "shop", None, None, 60, agent=AgentSpec(agent, "fix it"))
    found = decide(policy, member("mini"), member("laptop", mine=False), spec, sandbox=True)
    assert (found.reason if isinstance(found, Deny) else None) == reason


def test_an_agent_without_network_is_refused():
    spec = TaskSpec(2, (), "shop", None, None, 60, agent=AgentSpec("claude", "fix it"))
    for policy, sandbox, reason in (
        (settings(runs="mine", network="off"), True, "network"),
        (settings("allow role=member network=off"), True, "network"),
        (settings(runs="mine", network="off"), False, None),
    ):
        found = decide(policy, member("mini"), member("laptop"), spec, sandbox=sandbox)
        assert (found.reason if isinstance(found, Deny) else None) == reason


def test_the_owners_codex_is_refused_under_a_cost_limit():
    spec = TaskSpec(2, (), "shop", None, None, 60, agent=AgentSpec("codex", "fix it"))
    found = decide(settings("allow role=member cost_usd=5"), member("mini"), member("laptop"), spec, sandbox=True)
    assert isinstance(found, Deny)
    assert found.reason == "budget"


def test_a_line_for_an_agent_does_not_allow_a_setup_script():
    """The task then needs an approval that shows the script; a line for the person allows both."""
    spec = TaskSpec(2, (), "shop", None, "ab" * 20, 60, agent=AgentSpec("claude", "fix it"), setup=b"s" * 20)
    for line, expected in (("allow owner=BEN agent=claude lend_key=yes", Ask), ("allow owner=BEN lend_key=yes", Allow)):
        assert (
            type(decide(settings(line), member("mini"), member("laptop", mine=False), spec, sandbox=True)) is expected
        )


def test_for_the_owners_machines_lines_go_before_the_setting_runs():
    mine = f"owner={person_text('ana', OwnerId(b'o' * 16))}"
    policy = settings(f"deny {mine} project=secret", f"allow {mine} project=shop sandbox=required", runs="ask")
    for project, verdict in (("secret", None), ("shop", Allow(TaskCaps(sandbox=True))), ("barn", Ask())):
        found = decide(
            policy, member("mini"), member("laptop"), TaskSpec(1, (b"x",), project, None, None, 60), sandbox=True
        )
        assert (None if isinstance(found, Deny) else found) == verdict


def test_a_refusal_names_the_line_that_decided_or_the_one_to_write():
    denied = decide(
        settings("deny owner=BEN project=shop"),
        member("mini"),
        member("laptop", mine=False),
        TaskSpec(1, (b"x",), "shop", None, None, 60),
        sandbox=True,
    )
    assert isinstance(denied, Deny)
    assert denied.detail.endswith(f"deny owner={person_text('ben', OTHER)} project=shop")
    missing = decide(settings(), member("mini"), member("laptop", mine=False), SPEC, sandbox=True)
    assert isinstance(missing, Deny)
    command = missing.detail.partition("there: ")[2]
    *words, line = shlex.split(command)
    assert words == ["hivemesh", "config", "add", "policy"]
    assert read_line(line).owner == OTHER
    for_agent = decide(
        settings(),
        member("mini"),
        member("laptop", mine=False),
        TaskSpec(2, (), "", None, None, 60, agent=AgentSpec("claude", "hi")),
        sandbox=True,
    )
    assert isinstance(for_agent, Deny)
    assert "lend_key=yes" in for_agent.detail, "without it the next refusal would follow"


def test_only_the_owner_chooses_a_login_and_options_need_the_right_to_speak():
    laptop, ben = member("laptop"), member("bens", mine=False)
    line = read_line(f"allow owner={person_text('Ben', OTHER)} lend_key=yes")

    def reason(spec, requester=laptop, speakers=(), *, by_agent=False):
        settings = RunSettings(runs="mine", terminals="mine", policy=(line,), speakers=speakers)
        return getattr(decide(settings, member("mini"), requester, spec, sandbox=True, by_agent=by_agent), "reason", "")

    def terminal(**fields):
        return TaskSpec(5, (b"claude",), "", None, None, 60, terminal=TerminalSpec("claude", own_tree=True, **fields))

    plain, delegated = (
        TaskSpec(2, (), "", None, None, 60, agent=AgentSpec("claude", "-", login=one)) for one in ("", "w")
    )
    login, options = terminal(login="work"), terminal(options=("--bare",))
    assert [reason(plain, ben), reason(delegated), reason(login), reason(options)] == ["", "", "", "not_named"]
    assert reason(options, speakers=(laptop.node,)) == ""
    for spec in (delegated, login, options):
        assert reason(spec, ben, (ben.node,)) == "other_person"
        assert reason(spec, speakers=(laptop.node,), by_agent=True) == "agent_caller"


@pytest.mark.parametrize(
    ("mine", "cap", "own_s", "most_s"),
    [(True, "", 0, 0), (True, "", 600, 600), (True, " timeout=1h", 0, 3_600), (False, "", 0, 4 * 3_600)],
)
def test_a_chosen_timeout_is_refused_rather_than_cut(mine: bool, cap: str, own_s: int, most_s: int):
    requester = member("laptop", mine=mine)
    line = read_line(f"allow owner={person_text(requester.owner_name, requester.owner)}{cap}")
    settings = RunSettings(policy=(line,), own_timeout_s=own_s or RunSettings().own_timeout_s)

    def is_allowed(timeout_s: int, *, is_chosen: bool = True, by_agent: bool = False) -> bool:
        spec = replace(SPEC, timeout_s=timeout_s, has_chosen_timeout=is_chosen)
        return isinstance(decide(settings, member("mini"), requester, spec, sandbox=True, by_agent=by_agent), Allow)

    assert is_allowed(most_s or 30 * 86_400)
    assert is_allowed(most_s + 1) == (not most_s)
    assert is_allowed(most_s + 1, is_chosen=False)
    assert is_allowed(most_s + 1, by_agent=True)
