"""A job tells the truth at every exit, over a real Gitea: each caution at each exit, and each stuck state with its
inbox item and its way on.
"""

import pytest

from tests.fakes.forges import NEEDS_GITEA, open_gitea, run_git
from tests.process.jobs import WRITER, done, letter, open_job_fleet
from tests.process.jobs.test_pull_requests import Scene, settings_for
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
