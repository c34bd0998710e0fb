"""A job tells its cautions at every exit, over a real Gitea."""

import pytest

from tests.process.jobs import open_job_fleet
from tests.process.jobs.test_pull_requests import Scene, settings_for
from tests.process.nodes import until
from tests.support.fakes.forges import NEEDS_GITEA, open_gitea

pytestmark = NEEDS_GITEA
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
        found.fleet.call("job.pr.watch", job=found.job, off=True)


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
    assert f"stays open: {pull['html_url']}" in exits["accept"]
    assert "CANARY" not in f"{pull} {words} {server.comments(name, 1)} {scene.remote('log', head)}"
    return pull


def test_overridden_and_missing_checks_and_unfinished_steps_reach_each_exit(scene):
    scene.start(ROUGH)
    until("two steps ask", lambda: len(scene.fleet.show(scene.job)["inbox"]) == 2, 120)
    said(scene, "job", "override", f"{scene.job}/forced")
    said(scene, "job", "cancel", f"{scene.job}/given-up")
    scene.fleet.wait(scene.job, "failed")
    said(scene, "job", "pr", "open", scene.job)
    pull = through_each_exit(
        scene,
        ("given-up: cancelled", "has overridden:", "forced: test -e CANARY", "bare: it has no check"),
        ("unfinished steps: 1", "overridden checks: 1", "missing checks: 1"),
    )
    assert pull["title"] == "Run echo 1 > bare.txt; Run echo 2 > forced.txt"
