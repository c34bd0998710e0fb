"""One detection, on machines whose results are given."""

from __future__ import annotations

from node.jobs.plan.profile import Choice, ModelRow, Profile
from node.jobs.profile.detect.candidates import find_candidates_untrusted
from node.jobs.profile.detect.files import Files
from node.jobs.profile.detection import Detection
from node.jobs.profile.proof import Prover, checked_of
from node.jobs.profile.record import Record, Version, state_of
from node.jobs.state.actions import RunAgent
from node.jobs.state.events import Ended
from node.jobs.work.ports import Machine

LAPTOP, TOWER = (Machine(f"{name}-id", name, "linux-x86_64", 2, (), True) for name in ("laptop", "tower"))
MAC = Machine("mac-id", "mac", "macos-arm64", 2, (), False)
NOTHING = Version()


def detection(names, passes, machines=(LAPTOP,), used=NOTHING, agreed=()):
    actions = []

    async def perform(action):
        actions.append(action)
        return Ended(id=action.id, outcome="ok" if isinstance(action, RunAgent) or passes(action) else "failed")

    files = Files({name: b"test:\n" for name in names}, names)
    helper = ModelRow(Choice("codex", "small"))
    return Detection(
        Prover("p", "c", machines, perform),
        files,
        find_candidates_untrusted(files),
        used,
        agreed,
        helper,
        lambda _: None,
    ), actions


async def test_a_machine_that_fails_twice_is_left_out_and_one_without_a_sandbox_runs_nothing():
    found, actions = detection(("Makefile",), lambda action: action.placement.on != TOWER.node, (LAPTOP, TOWER, MAC))
    version = await found.run(lambda: 1)
    assert version.profile == Profile("make test", ok_on=(LAPTOP.node,))
    assert sorted((one.placement.on, one.is_unproved) for one in actions) == [
        (LAPTOP.node, True),
        (TOWER.node, True),
        (TOWER.node, True),
    ]
    why = "the check passed on laptop; failed on tower; was not run on mac, so tasks go only to laptop"
    assert state_of(Record(used=version), version.manifests, "") == ("ready", why)


async def test_without_a_sandbox_only_agreed_commands_run():
    found, actions = detection(("Makefile", "go.mod"), lambda action: "make" not in action.command, (MAC,))
    assert found.needs_yes() == ("make test", "go test ./...", "go test -v -run {test} ./...")
    assert (await found.run(lambda: 1), actions) == (None, [])
    found, actions = detection(
        ("Makefile", "go.mod"),
        lambda action: "make" not in action.command,
        (MAC,),
        agreed=("make test", "go test ./..."),
    )
    assert (await found.run(lambda: 1)).profile == Profile("go test ./...", ok_on=(MAC.platform,))
    assert [one.command for one in actions] == ["make test", "go test ./..."]


async def test_the_checks_of_several_languages_are_joined_and_a_way_to_run_one_test_is_proved():
    found, _ = detection(
        ("Cargo.toml", "go.mod"), lambda action: action.step == "check" or "cargo" not in action.command
    )
    profile = (await found.run(lambda: 1)).profile
    assert (profile.check, profile.test_one, profile.test_passed) == (
        "cargo test && go test ./...",
        "go test -v -run {test} ./...",
        "--- PASS",
    )


async def test_a_persons_keys_stay_and_no_agent_is_asked_to_replace_their_check():
    used = Version(Profile("mine", hub=("core",)), edited=("check", "hub"))
    found, _ = detection(("Makefile",), lambda action: True, used=used)
    assert (await found.run(lambda: 1)).profile == Profile("mine", hub=("core",), ok_on=(LAPTOP.platform,))
    found, actions = detection(("Makefile",), lambda action: False, used=used)
    assert (await found.run(lambda: 1), [(one.command, one.is_unproved) for one in actions]) == (
        None,
        [("mine", False)],
    )


async def test_a_detection_that_an_agent_asks_for_stays_in_the_sandbox_and_spends_nothing():
    found, actions = detection((), lambda action: False, (LAPTOP, MAC), used=Version(Profile("make test")))
    found.by_agent = True
    assert (await found.run(lambda: 1), [(one.placement.on, one.is_unproved) for one in actions]) == (
        None,
        [(LAPTOP.node, True)],
    )


async def test_the_agent_only_reads_and_has_the_model_that_the_user_named():
    found, actions = detection(("Makefile",), lambda action: False)
    assert await found.run(lambda: 1) is None
    assert (actions[-1].read_only, actions[-1].choice, "make test" in actions[-1].files["failed.txt"]) == (
        True,
        Choice("codex", "small"),
        True,
    )


def test_a_pass_without_tests_is_none_and_a_lost_task_says_nothing():
    checked = checked_of(
        [
            (LAPTOP, Ended(id="", outcome="ok", tail="\nRan 0 tests in 0.000s\n\nOK")),
            (MAC, Ended(id="", outcome="lost")),
        ]
    )
    assert (checked.on, checked.failed_on, checked.not_run_on) == ((), ("laptop",), ("mac",))
