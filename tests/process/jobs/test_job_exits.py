"""A job tells the truth at every exit, over a real Gitea: each caution at each exit, and each stuck state with its
inbox item and its way on.
"""

import os
import re

import pytest

from tests.fakes.forges import NEEDS_GITEA, open_gitea, run_git
from tests.process.jobs import WRITER, done, letter, open_job_fleet
from tests.process.jobs.test_pull_requests import CI, ONE, REVIEW, TWO, Scene, settings_for
from tests.process.nodes import until

pytestmark = NEEDS_GITEA
STEPS = "".join(
    f'[[task]]\nid = "{name}"\ntitle = "Add {name}"\nowns = {owns}\nbrief = "write {name}"\ntest = "check"\n'
    for name, owns in (("one", ["one.txt", "test_old.py"]), ("two", ["two.txt"]))
)
GOAL = f'goal = "greet"\ndecided = []\nout_of_scope = []\n[profile]\ncheck = "true"\n{STEPS}'
ROUGH = (
    '[[task]]\nname = "bare"\nrun = "echo 1 > bare.txt"\n'
    '[[task]]\nname = "forced"\nrun = "echo 2 > forced.txt"\nverify = "test -e CANARY"\n'
    '[[task]]\nname = "given-up"\nrun = "false"\n'
)


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    folder = tmp_path_factory.mktemp("exits")
    with open_gitea(folder / "forge") as server, open_job_fleet(folder, settings=settings_for(server)) as fleet:
        fleet.home.kill()
        fleet.home.environ["GIT_CONFIG_GLOBAL"] = str(fleet.home.user / ".gitconfig")
        fleet.home.up()
        yield fleet, server
        assert server.token.encode() not in fleet.home.bytes_at_rest()


@pytest.fixture
def scene(served):
    served[0].forget()
    yield (found := Scene(*served))
    if found.job:
        found.fleet.call("job.watch", job=found.job, off=True)


def said(scene, *words, code=0):
    ran = scene.home.run(*words, code=code, cwd=scene.top)
    print("$", *words, f"\n{ran.err}{ran.out}")
    return " ".join(f"{ran.out} {ran.err}".split())


def push_as_colleague(scene, branch, path, text):
    clone = scene.server.folder / os.urandom(4).hex()
    address = f"{scene.server.url}/owner/{scene.name}.git"
    run_git(scene.top, *scene.options, "clone", "-q", "-b", branch, address, str(clone))
    (clone / path).parent.mkdir(parents=True, exist_ok=True)
    (clone / path).write_text(text)
    run_git(clone, "add", "-A")
    run_git(clone, "commit", "-qm", f"Change {path}")
    run_git(clone, *scene.options, "push", "-q")


def stuck(scene, *words):
    """Wait for a job's item with some words, check that no screen calls the job done or ready, and return the id."""

    def look():
        row = scene.fleet.show(scene.job)
        items = [one for one in scene.fleet.call("inbox") if one["id"] in row["inbox"] and one["kind"] == "problem"]
        return row.get("stuck") and row["state"] == "ready" and items

    (item,) = until(f"it is stuck at {words}", look, 60)
    text = said(scene, "inbox", item["id"])
    assert [word for word in words if word not in text] == [], text
    assert_not_ready(scene)
    return item["id"]


def assert_not_ready(scene):
    report = scene.home.ask("fleet", "report")
    assert [part for part in ("done", "stopped") for row in report[part] if row["job"] == scene.job] == ["stopped"]
    assert "ready" not in scene.counted()
    assert f"{scene.job[:12]} stuck" in said(scene, "job", "list")
    assert "state stuck:" in said(scene, "job", "show", scene.job)


def goes_on(scene):
    until("it is done", lambda: scene.job in [row["job"] for row in scene.home.ask("fleet", "report")["done"]], 60)
    until("it is ready", lambda: scene.counted() == ["ready"] and not scene.fleet.show(scene.job)["stuck"], 60)


def through_each_exit(scene, texts, counts):
    """Check that the person reads each text at each exit, and that the forge gets only the counts."""
    server, name, job = scene.server, scene.name, scene.job
    question = " ".join(scene.answer(1, "push").split())
    head = scene.stage(1, state="open")["pushed"]
    said(scene, "job", "pr", "comment", job)
    (pull,), (state, words) = server.pulls(name), server.statuses(name, head)["hivemesh/verifier"]
    exits = {"question": question, "show": said(scene, "job", "show", job)}
    exits["apply"] = said(scene, "job", "apply", job)
    exits["accept"] = said(scene, "job", "accept", job)
    assert [(way, text) for way, shown in exits.items() for text in texts if text not in shown] == []
    assert [count for count in counts if count not in pull["body"] or count not in words] == [], words
    assert state == "failure"
    assert pull["title"] in question
    assert [line for line in pull["body"].splitlines() if line not in question] == []
    assert f"stays open: {pull['html_url']}" in exits["accept"]
    assert "CANARY" not in f"{pull} {words} {server.comments(name, 1)} {scene.remote('log', head)}"
    return pull


def test_findings_changed_tests_and_dropped_files_reach_each_exit(scene):
    (scene.top / "test_old.py").write_text("def test_it():\n    assert 1 == 1\n")
    run_git(scene.top, "add", "-A")
    run_git(scene.top, "commit", "-qm", "a test")
    run_git(scene.top, *scene.options, "push", "-q")
    weaker = "WRITE test_old.py def test_it():\\n    assert 2 == 2"
    summary = done("Add one.txt and CANARY.txt")
    scene.fleet.on(WRITER, "write one").play(f"WRITE one.txt 1\nWRITE CANARY.txt x\n{weaker}\n{summary}")
    scene.fleet.on(WRITER, "write two").play(f"WRITE two.txt 2\n{done()}")
    finding = {"weight": "critical", "about": "code", "file": "a.txt", "text": "CANARY lets anybody in"}
    scene.fleet.on("You review the whole").play(letter("verdict.json", {"verdict": "changes", "findings": [finding]}))
    scene.start(GOAL, "--yes")
    scene.fleet.wait(scene.job, "ready")
    through_each_exit(
        scene,
        ("critical, a.txt: CANARY lets anybody in", "one: CANARY.txt", "- assert 1 == 1"),
        ("critical findings: 1", "changed tests: 1", "dropped files: 1"),
    )


def test_overridden_and_missing_checks_and_unfinished_steps_reach_each_exit(scene):
    scene.start(ROUGH)
    until("two steps ask", lambda: len(scene.fleet.show(scene.job)["inbox"]) == 2, 120)
    said(scene, "job", "override", f"{scene.job}/forced")
    said(scene, "job", "cancel", f"{scene.job}/given-up")
    scene.fleet.wait(scene.job, "failed")
    said(scene, "job", "pr", "open", scene.job)
    through_each_exit(
        scene,
        ("given-up: cancelled", "has overridden:", "forced: test -e CANARY", "bare: it has no check"),
        ("unfinished steps: 1", "overridden checks: 1", "missing checks: 1"),
    )


def test_the_result_is_the_heads_with_fixes_and_other_peoples_commits(scene):
    server, name, fleet = scene.server, scene.name, scene.fleet
    one, two = scene.open(ONE + TWO, 2)
    job = scene.job
    fleet.on(WRITER, REVIEW).play("WRITE one.txt reviewed", "WRITE one.txt unpushed")
    server.say(name, 1, "writer", "Take another word.")
    scene.answer(1, "push")
    until("both have it", lambda: scene.remote("show", f"{two['branch']}:one.txt") == "reviewed", 60)
    server.say(name, 1, "writer", "And another.")
    scene.stage(1, review_fixes=2, inbox=...)
    said(scene, "job", "pr", "watch", job, "--off")
    push_as_colleague(scene, one["branch"], ".github/workflows/ci.yml", "theirs\n")
    server.set_state(name, 2, "closed")

    diff = said(scene, "job", "diff", job)
    wanted = ("+reviewed", "+theirs", "Change .github/workflows/ci.yml", "not pushed", "result: pull request #2")
    assert ([word for word in wanted if word not in diff], "+unpushed" in diff) == ([], False)
    for verb in ("apply", "accept"):
        refusal = said(scene, "job", verb, job, "--yes", "--yes-executes", code=5)
        assert "Change .github/workflows/ci.yml" in refusal
        others = re.search(r"--others \w+", refusal)[0].split()
        said(scene, "job", verb, job, "--yes-executes", "--others", one["pushed"][:16], code=5)
        assert "--yes-executes" in said(scene, "job", verb, job, "--yes", *others, code=5)
    assert run_git(scene.top, "status", "--short") == ""

    token = (server.folder / "token").rename(server.folder / "away")
    try:
        accepted = said(scene, "job", "accept", job, *others, "--yes-executes")
    finally:
        token.rename(server.folder / "token")
    assert ("last known heads" in accepted, f"stays open: {one['url']}" in accepted) == (True, True)
    files = run_git(scene.top, "show", "main:one.txt", "main:two.txt", "main:.github/workflows/ci.yml")
    assert files.split() == ["reviewed", "first", "theirs"]


def test_red_ci_a_conflict_and_an_expired_token_are_items_with_a_way_on(scene):
    server, name, fleet = scene.server, scene.name, scene.fleet
    (one,) = scene.open(ONE)
    fleet.on(WRITER, CI).play("SAY The runner is broken.", "WRITE one.txt mended")
    server.set_check(name, one["pushed"], "unit", "failure", "3 tests failed")
    said(
        scene,
        "answer",
        stuck(scene, "its CI is red", "No fix has mended it", "unit: 3 tests failed", "The runner is broken."),
        "fix",
    )
    assert "+mended" in scene.answer(1, "push")
    goes_on(scene)

    token = (server.folder / "token").read_text()
    (server.folder / "token").write_text("0123456789abcdef" * 2 + "01234567")
    try:
        item = stuck(scene, "status 401", "The forge says:", "forge.token_file")
        said(scene, "answer", item, "leave")
        assert_not_ready(scene)
    finally:
        (server.folder / "token").write_text(token)
    goes_on(scene)

    push_as_colleague(scene, "main", "one.txt", "of main\n")
    stuck(scene, "conflicts with main", "In conflict: one.txt", f"git switch {one['branch']}", "git merge origin/main")
    for words in (
        (*scene.options, "pull", "-q", "--ff-only"),
        ("switch", "-q", one["branch"]),
        ("merge", "-q", "-X", "ours", "origin/main"),
        (*scene.options, "push", "-q"),
        ("switch", "-q", "main"),
    ):
        run_git(scene.top, *words)
    goes_on(scene)
    others = re.search(r"--others \w+", said(scene, "job", "apply", scene.job, code=5))[0].split()
    said(scene, "job", "apply", scene.job, "--yes", *others)
    assert (scene.top / "one.txt").read_text() == "mended\n"
    assert f"stays open: {one['url']}" in said(scene, "job", "discard", scene.job)


def test_a_refused_push_has_the_forges_reason_and_goes_on_when_it_is_taken(scene):
    hook = scene.server.bare(scene.name) / "hooks/pre-receive.d/signed"
    hook.write_text("#!/bin/sh\necho commits must be signed; exit 1\n")
    hook.chmod(0o755)
    scene.start(ONE)
    scene.answer(1, "push")
    stuck(scene, "commits must be signed")
    assert "password" not in said(scene, "job", "pr", "list", scene.job)
    hook.unlink()
    scene.stage(1, state="open")
    goes_on(scene)
