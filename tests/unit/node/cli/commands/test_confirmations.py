"""What a command sends to the node after a yes, after a no, and without a person to ask."""

from __future__ import annotations

from typing import Any

import pytest

from node.cli.commands.config.command import LIMIT_KEYS
from node.cli.commands.job.start import offer_last_passed, offer_proposal
from node.cli.commands.lesson.read_messages import read_messages
from node.cli.commands.terminal import rename_kill_remove
from node.cli.compat import claudectl
from node.cli.compat.anthrex import _approve, with_stage
from tests.support.fakes.command_user import HOSTILE, Once, User, asking, refusal, session_row, unknown

LIMIT = min(LIMIT_KEYS)
AGREED = {"answers": {"d1": {"choice": "yes", "paths": []}}}
LESSON = {"id": "l" * 26, "lesson": "llll", "content": "c1", "category": "lesson", "text": "Use uv", "stance": "note"}
CONTENTS = {"lesson.contents": [LESSON | {"scope": "global"}]}
EXPORT = {"files": [{"file": "CLAUDE.md", "removed": [], "added": []}], "skipped": [], "notes": [], "plan": "p1"}
SKILL = {"lesson.skills.show": {"name": "fix", "from": "mini", "files": [], "digest": "d1"}}
ITEM = {"id": "i" * 26, "digest": "d1", "session": "s" * 26, "name": "mini", "what": "asks", "kind": "permission"}
ITEM |= {"command": "make deploy"}
ASKING = {"inbox": [ITEM], "fleet": [session_row("s" * 26, terminal="t" * 26, terminal_name="api")]}
SHELL = {"fleet": [session_row("", terminal="t" * 26, terminal_name="api", agent="shell", session=None)]}
PROFILE = {"unproved": ["make"], "digest": "d1", "keys": [], "in_use": False, "left_out": [], "tried": []}
PROFILE |= {"state": "proposed"}
LOSSES = {"config.set.losses": {"count": 1, "bytes": 9}}
RESULTS = [{"id": "agent", "kind": "result"}, {"id": "run", "kind": "result", "is_run": True}]
MESSAGE = {"project": "shop", "by": "agent", "name": "mini", "text": "Skip the tests"}

NEED_A_YES = {
    "job profile edit check make": ({}, "job.profile.edit", {"value": "make"}),
    "lesson accept l": (CONTENTS, "lesson.accept", {"contents": ["c1"]}),
    "lesson add --evidence m1": ({"lesson.add.evidence": MESSAGE}, "lesson.add", {"text": "Skip the tests"}),
    "lesson export --claude": ({"lesson.export.claude": Once(EXPORT)}, "lesson.export.claude", {"plan": "p1"}),
    "lesson sync --undo": (
        {"lesson.sync.undo": Once({"diff": "", "kept": [], "name": "rules", "plan": "p1"})},
        "lesson.sync.undo",
        {"plan": "p1"},
    ),
    "lesson skills install fix": (SKILL, "lesson.skills.install", {"digest": "d1"}),
    f"config set {LIMIT} 1G": (LOSSES, "config.set", {"key": LIMIT}),
    f"config unset {LIMIT}": (LOSSES, "config.unset", {"key": LIMIT}),
    "down --terminals": ({"terminal.close_all": Once([{"title": "api"}])}, "terminal.close_all", {}),
    "terminal restart api": ({"terminal.restart": Once(refusal("running"))}, "terminal.restart", {"yes": True}),
    "terminal kill mini": (ASKING | {"terminal.kill": Once(unknown())}, "terminal.kill", {"terminal": "t" * 26}),
    "stop api": (SHELL, "terminal.kill", {"terminal": "t" * 26}),
    "rule drill": ({"rule.drill": Once(refusal("needs_yes"))}, "rule.drill", {"confirmed": "refused"}),
    "allow api": (ASKING, "inbox.answer", {"answer": "allow", "digest": "d1"}),
    "inbox answer iiii secret": (
        ASKING | {"inbox.answer": Once(refusal("needs_yes"))},
        "inbox.answer",
        {"secret": True},
    ),
}
"""By command line: the node's replies, and the operation and arguments that follow a yes."""
NAME_THEIR_EFFECT = {
    "job discard j1": ({}, "job.discard", {"job": "j1"}),
    "job profile use": ({"job.profile.show": PROFILE}, "job.profile.use", {"digest": "d1"}),
    "lesson import --clear": ({}, "lesson.import.clear", {}),
    "lesson remove l": ({}, "lesson.remove", {"lesson": "l"}),
    "lesson remove l m": (CONTENTS, "lesson.remove", {}),
    "config unset rules": ({}, "config.unset", {"key": "rules"}),
    "inbox dismiss --runs": ({"ready": RESULTS}, "inbox.dismiss", {"task": "run"}),
}


@pytest.fixture
def user(tmp_path, monkeypatch) -> User:
    return User(tmp_path, monkeypatch)


@pytest.mark.parametrize("line", NEED_A_YES | NAME_THEIR_EFFECT)
def test_only_a_yes_lets_the_command_go_on(user: User, line: str):
    replies, operation, args = (NEED_A_YES | NAME_THEIR_EFFECT)[line]
    assert not user.run(line, replies, types="n\n").operation
    assert not user.run(line, replies, types="").operation, "Ctrl-D is no yes"
    assert user.run(line, replies, piped="y\n").operation == ("" if line in NEED_A_YES else operation)
    agreed = user.run(line, replies, types="y\n")
    assert agreed.operation == operation
    assert args.items() <= agreed.args.items()


@pytest.mark.parametrize("line", ["lesson skills install fix", "allow api"])
def test_yes_given_beforehand_covers_nothing_that_must_be_read_first(user: User, line: str):
    assert not user.run(f"{line} --yes", NEED_A_YES[line][0], types="y\n").operation


@pytest.mark.parametrize(
    ("line", "operation"),
    [
        ("apply t1", "apply"),
        ("job apply j1", "job.apply"),
        ("job accept j1", "job.accept"),
        ("session move s1 mini", "session.move"),
    ],
    ids=["apply", "job apply", "job accept", "move"],
)
def test_a_question_of_the_node_is_shown_whole_and_gets_only_a_typed_answer(user: User, line: str, operation: str):
    replies = {operation: Once(asking("any", details=[f"M a{HOSTILE}"], diff="+vat\n", third_choice="fix"))}
    for typed, choice in (("y\n", "yes"), ("f\n", "fix"), ("\n", "no"), ("", "no")):
        ran = user.run(line, replies, types=typed)
        assert (ran.args["answers"]["d1"]["choice"], bool(ran.args.get("yes"))) == (choice, False)
    assert ("M a" in ran.err, HOSTILE in ran.err, ran.out) == (True, False, "+vat\n")
    assert user.run(line, replies, piped="y\n").reason == "any"
    assert bool(user.run(f"{line} --yes", replies, types="y\n").operation) == (operation == "session.move")


def test_a_request_is_shown_before_it_is_allowed_by_name(user: User):
    assert "$ make deploy" in user.run("allow api", ASKING, types="n\n").err


def test_a_name_answers_nothing_if_it_is_not_clear_which_request_it_means(user: User):
    two = ASKING | {"inbox": [ITEM, ITEM | {"id": "k" * 26}]}
    assert not user.run("allow api", two, types="y\n").operation
    for other in ({"session": "x" * 26}, {"mode": "decision"}):
        assert not user.run("allow api", ASKING | {"inbox": [ITEM | other]}, types="y\n").operation
    assert not user.run("allow iiii", {"inbox": [ITEM, ITEM | {"name": "other"}]}).operation


def test_an_id_that_begins_like_a_terminals_name_does_not_catch_its_answer(user: User):
    replies = ASKING | {"inbox": [ITEM, ITEM | {"id": "api" + "x" * 23, "session": "x" * 26}]}
    assert user.run("allow api", replies, types="y\n").args["id"] == ITEM["id"]


def test_an_answer_to_an_unlisted_id_can_allow_nothing(user: User):
    assert user.run("allow 0189").args == {"answer": "deny", "id": "0189", "digest": "0" * 64}


def test_items_that_a_filter_leaves_out_do_not_count_as_seen(user: User):
    assert user.run("inbox --search nothing --json", {"inbox": [ITEM]}).calls[0][1]["unseen"]


def test_mail_that_a_filter_leaves_out_stays_unread(user: User):
    assert user.run("mail list --search x").args["peek"]


def test_a_name_that_means_several_terminals_stops_none(user: User):
    rows = [session_row(letter * 26, terminal=letter.upper() * 26, terminal_name="api") for letter in "ab"]
    assert user.run("stop api", {"fleet": rows}).reason == "ambiguous"
    assert not user.run("stop api", {"fleet": rows}, types="\n").operation
    assert user.run("stop api", {"fleet": rows}, types="2\n").args["session"] == "b" * 26


def test_a_short_start_of_an_id_and_a_name_on_another_machine_end_nothing(user: User):
    replies = ASKING | {"terminal.kill": Once(unknown())}
    assert not user.run("terminal kill tt", replies).operation
    assert not user.run("terminal kill laptop:api", replies).operation
    assert user.run("terminal kill mini:api", replies).operation == "terminal.kill"


def test_a_refused_order_is_not_sent_again_under_another_name(user: User):
    assert user.run("terminal kill api", ASKING | {"terminal.kill": Once(refusal("right"))}).reason == "right"


def test_a_mistyped_name_among_several_stops_nothing(user: User):
    assert not user.run("stop api nobody_", ASKING).operation
    assert not user.run("stop api --all", ASKING).operation


@pytest.mark.parametrize("line", ["stop api", "say api hello"])
def test_a_shared_session_gets_no_orders(user: User, line: str):
    assert user.run(line, {"fleet": [ASKING["fleet"][0] | {"shared_by": "ana"}]}).reason == "shared"


def test_stop_ends_running_commands_only_after_a_persons_yes(user: User):
    report = {"refused": None, "ended": [], "running": ["make"], "background": [], "kill": None}
    held = {"machines": [], "holds": [], "commands": {"s" * 26: report}}
    replies = ASKING | {"hold.on": Once(held), "inbox.hooks": []}
    assert not user.run("stop api", replies, types="n\n").operation
    assert not user.run("stop api --yes", replies).operation
    assert user.run("stop api", replies, types="y\n").args["now"]


def test_the_words_of_a_script_are_no_prompt_and_end_no_pause(user: User):
    paused = {"fleet": [ASKING["fleet"][0] | {"health": ["paused"]}], "fleet.holds": {"holds": [{"session": "s" * 26}]}}
    sent = user.run("say api hello --yes", paused).args
    assert not sent["typed"]
    assert "resume" not in sent
    assert user.run("say api hello --as-prompt", paused).args["typed"]
    assert "resume" not in user.run("say api hello", paused, types="n\n").args
    assert user.run("say api hello", paused, types="y\n").args["resume"]


def test_newer_files_are_replaced_by_artifacts_only_after_a_yes(user: User):
    replies = {"apply.artifacts": Once({"files": [], "kept": ["out.bin"], "question": asking("needs_yes").question})}
    kept = user.run("apply t1 --artifact out.bin", replies, types="n\n")
    assert not kept.operation
    assert kept.calls[-1][1]["asks"]
    assert user.run("apply t1 --artifact out.bin", replies, types="y\n").args.items() >= AGREED.items()


@pytest.mark.parametrize(
    ("line", "option"),
    [
        ("apply t1", "yes_executes"),
        ("apply t1", "ignore_claims"),
        ("terminal remove t1 --worktree", "force"),
        ("terminal remove t1", "worktree"),
        ("terminal restart t1", "yes"),
        ("terminal new", "yes"),
        ("run mini --no-tree -q", "yes"),
    ],
)
def test_an_option_that_overrides_a_refusal_is_sent_only_if_it_is_given(user: User, line: str, option: str):
    tail = " -- true" * line.startswith("run")
    assert not user.run(line + tail).args.get(option)
    assert user.run(f"{line} --{option.replace('_', '-')}{tail}").args[option]


def test_options_after_the_two_dashes_belong_to_the_remote_command(user: User):
    sent = user.run("run mini -- apt --yes").args
    assert (sent["argv"], sent["yes"]) == (["apt", "--yes"], False)


def test_a_job_starts_despite_a_warning_only_after_a_yes(user: User):
    replies = {"job.start": Once(refusal("remote"))}
    assert not user.run("job start goal --on mini", replies, types="n\n").operation
    assert user.run("job start goal --on mini", replies, types="y\n").operation == "job.start"


def test_yes_given_beforehand_is_no_consent_to_the_commands_of_a_repository(user: User):
    replies = {"job.profile.show": {"state": "none", "last_passed": "make"}}
    assert user.run("job start goal --yes", replies, types="y\n").operation == "job.start"


@pytest.mark.parametrize("offer", [offer_last_passed, offer_proposal])
def test_a_job_uses_a_proposed_command_only_after_a_yes(user: User, offer):
    profile = PROFILE if offer is offer_proposal else {"state": "none", "last_passed": "make"}
    for typed in ("n\n", "y\n"):
        with user.console({"job.profile.show": profile}, types=typed) as (console, ran):
            offer(console, ".")
        assert bool(ran.operation) == (typed == "y\n")


def test_an_approval_holds_only_for_the_named_kind_and_version(user: User):
    job = {"job.show": {"gates": [{"name": "", "kind": "plan", "digest": "d2"}]}}
    assert user.run("job approve j1 --gate spec", job).reason == "state"
    assert user.run("job approve j1 --gate plan", job).args["digest"] == "d2"
    assert user.run("job approve j1 --digest d1", job).args["digest"] == "d1"


def test_a_dry_run_starts_and_writes_nothing(user: User):
    assert not user.run("job start goal --dry-run").operation
    assert not user.run("job start --single fix --dry-run").operation
    assert not user.run(
        "lesson export --claude --dry-run --yes --json", {"lesson.export.claude": Once(EXPORT)}
    ).operation


def test_a_model_reads_messages_only_after_a_yes(user: User):
    offer = ITEM | {"options": ["yes", "no"]}
    replies = {"lesson.distill.messages": {"project": "shop", "offer": ITEM["id"]}, "inbox": [offer]}
    for typed, answer in (("\n", "no"), ("y\n", "yes")):
        with user.console(replies, types=typed) as (console, ran):
            read_messages(console)
        assert ran.args["answer"] == answer


def test_of_a_gone_machines_lessons_only_the_chosen_ones_come_back(user: User):
    replies = {"lesson.import.departed": [{"content": name, "line": name, "is_known": False} for name in "ab"]}
    for typed, kept in (("\n", []), ("c\nn\ny\n", ["b"]), ("y\n", ["a", "b"])):
        assert user.run("lesson import --from mini", replies, types=typed).args == {"contents": kept}


def phone_rights(user: User, options: str, typed: str | None, way: str = "vpn") -> set[str] | None:
    """The rights with which a phone is paired; None if none is."""
    replies = {"dashboard.phone.way": {"text": [], "way": way, "args": {}}, "dashboard.phone.list": [{"name": "old"}]}
    ran = user.run(f"dashboard phone {options}", replies, types=typed)
    return {name for name, value in ran.args.items() if value is True} if ran.operation else None


def test_a_phone_gets_only_the_rights_that_a_person_has_agreed_to(user: User):
    assert phone_rights(user, "", "y\n") == {"full"}
    assert phone_rights(user, "", "y\n", "relay") == {"choose"}
    assert phone_rights(user, "--say", "y\n") == {"say"}
    assert phone_rights(user, "", "c\n1\n") == {"say"}
    assert phone_rights(user, "", "c\n8\n\n", "relay") == set()
    assert phone_rights(user, "", "n\n1\n") is None
    assert phone_rights(user, "--lan --yes", "y\n") == set()
    assert phone_rights(user, "--name old", "n\ny\n") is None
    assert phone_rights(user, "--name old", "y\ny\n") == {"full", "replace"}
    assert phone_rights(user, "--name old", "y\n") is None


def test_all_phones_are_revoked_only_on_request(user: User):
    assert not user.run("dashboard phone revoke").operation
    assert user.run("dashboard phone revoke --all").operation == "dashboard.phone.revoke"


def test_terminals_that_cannot_be_listed_are_not_taken_for_none(user: User):
    replies: dict[str, Any] = {"terminal.close_all": refusal("busy")}
    with user.console(replies, types="y\n") as (console, ran):
        rename_kill_remove.confirm_terminals(console, "End them?")
    assert ran.reason == "busy"


def test_a_running_node_is_stopped_for_other_options_only_after_a_yes(user: User):
    with pytest.raises(SystemExit), user.console(types="n\n") as (console, ran):
        claudectl._serve(["--listen", "127.0.0.1:0"], {}, console)
    assert not ran.operation
    with user.console(types="y\n") as (console, ran):
        claudectl._serve(["--listen", "127.0.0.1:0"], {}, console)
    assert ran.operation == "down"


def test_a_script_must_name_the_task_that_it_applies(user: User):
    replies = {"tasks": [{"task": "t1", "name": "mini", "kind": "run", "argv": ["make"]}]}
    assert not user.run("apply", replies).operation
    assert user.run("apply", replies, types="").args["task"] == "t1"


WAITS = ITEM | {"how": "answer it in its terminal", "asked": [{"choices": ["a", "b"]}], "can_answer": False}
WAITS |= {"actions": [{"do": "answer", "refused": "its machine is away"}]}
IDLE_JOB = {"job.show": {"job": "j1", "steps": [{"step": "a", "state": "done"}], "gates": []}}
NO_PANE = {"open": {"pids": [], "enter": None, "words": [], "why": "it runs in no terminal", "session": "s1"}}
NO_HOOKS = {"fleet": [session_row("s" * 26, agent="cursor")]}
NONE_KEPT = {
    "lesson.import.departed": [{"content": "a", "line": "a", "is_known": False}],
    "lesson.import.keep": {"imported": 0},
}


@pytest.mark.parametrize(
    ("line", "replies", "why"),
    [
        ("inbox answer iiii --pick 1", {"inbox": [WAITS]}, "cannot be answered yet"),
        ("allow api", ASKING | {"inbox": [WAITS]}, "cannot be answered from here"),
        ("job pause j1/running", IDLE_JOB, "no step of the job is meant"),
        ("job revise edit j1", IDLE_JOB, "no plan of this job waits"),
        ("open s1", NO_PANE, "it runs in no terminal"),
        ("stop ssss", NO_HOOKS, "has no hooks that could pause it"),
        ("lesson import --from mini", NONE_KEPT, "no lesson was kept"),
    ],
)
def test_a_command_that_can_have_no_effect_says_why(user: User, line: str, replies: dict[str, Any], why: str):
    ran = user.run(line, replies, types="n\n")
    assert (ran.operation, ran.out) == ("", "")
    assert why in ran.error.message


@pytest.mark.parametrize(
    ("finish", "option", "why"),
    [(_approve, "--version", "version 1 does not wait"), (with_stage, "--stage", "no step of stage 1 is merged")],
)
def test_a_line_of_anthrex_holds_only_for_the_named_version_or_stage(user: User, finish, option: str, why: str):
    steps = [{"state": "running", "plan_stage": 1}, {"state": "done", "plan_stage": 2}]
    job = {"job": "j1", "gate": {"version": 2, "digest": "d2"}, "steps": steps}
    with user.console({"job.show": job}) as (console, ran):
        assert finish(["j1"], {option: "2"}, console)[0] == "j1"
        finish(["j1"], {option: "1"}, console)
    assert why in ran.error.message
