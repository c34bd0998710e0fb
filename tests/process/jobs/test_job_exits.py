"""A job tells the truth at every exit, over a real Gitea: each caution at each exit, and each stuck state with its
inbox item and its way on.
"""

import os
import re
import subprocess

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
    text = said(scene, "inbox", "show", item["id"])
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
    scene.fleet.on("You lead a job").play(letter("decisions.json", {"decisions": []}))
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
    pull = through_each_exit(
        scene,
        ("given-up: cancelled", "has overridden:", "forced: test -e CANARY", "bare: it has no check"),
        ("unfinished steps: 1", "overridden checks: 1", "missing checks: 1"),
    )
    assert pull["title"] == "Run echo 1 > bare.txt; Run echo 2 > forced.txt"


def test_the_result_is_the_heads_with_fixes_and_other_peoples_commits(scene):
    server, name, fleet = scene.server, scene.name, scene.fleet
    one, two = scene.open(ONE + TWO, 2)
    job = scene.job
    fleet.on(WRITER, REVIEW).play("SAY Because it is short.", "WRITE one.txt reviewed", "WRITE one.txt unpushed")
    server.say(name, 1, "writer", "Why this word?")
    until("it is answered", lambda: "> Because it is short." in said(scene, "job", "show", job), 120)
    assert scene.stage(1, fix=None)["review_fixes"] == 0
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
    item = stuck(scene, "its CI is red", "No attempt has fixed it", "unit: 3 tests failed", "The runner is broken.")
    said(scene, "job", "pr", "comment", scene.job)
    assert "` is stuck" in str(server.comments(name, 1))
    assert "for fixes" in said(scene, "job", "show", scene.job)
    said(scene, "inbox", "answer", item, "fix")
    assert "+mended" in scene.answer(1, "push")
    goes_on(scene)
    assert "its pull requests are open" in said(scene, "inbox")

    stored = scene.home.user / "credentials"
    stored.write_text(password := server.url.replace("://", "://owner:mine@") + "\n")
    run_git(
        scene.top,
        "config",
        "--file",
        str(scene.home.user / ".gitconfig"),
        "credential.helper",
        f"store --file {stored}",
    )
    token = (server.folder / "token").read_text()
    (server.folder / "token").write_text("0123456789abcdef" * 2 + "01234567")
    try:
        item = stuck(scene, "status 401", "The forge says:", "forge.token_file")
        said(scene, "inbox", "answer", item, "leave")
        assert_not_ready(scene)
        assert "last known heads" in said(scene, "job", "diff", scene.job)
        assert stored.read_text() == password
    finally:
        (server.folder / "token").write_text(token)
    goes_on(scene)

    push_as_colleague(scene, "main", "one.txt", "of main\n")
    stuck(scene, "conflicts with main", "In conflict: one.txt", f"git switch {one['branch']}", "git merge origin/main")
    run_git(scene.top, *scene.options, "pull", "-q", "--ff-only")
    refusal = said(scene, "job", "accept", scene.job, code=5)
    assert ("on the pull request's branch" in refusal, "--update" in refusal) == (True, False)
    for words in (
        ("switch", "-q", one["branch"]),
        ("merge", "-q", "-X", "ours", "origin/main"),
        (*scene.options, "push", "-q"),
        ("switch", "-q", "main"),
    ):
        run_git(scene.top, *words)
    goes_on(scene)
    others = re.search(r"--others \w+", said(scene, "job", "apply", scene.job, code=5))[0].split()
    push_as_colleague(scene, "main", "one.txt", "of main again\n")
    stuck(scene, "conflicts with main")
    assert "The job is stuck: pull request #1 conflicts" in said(scene, "job", "apply", scene.job, "--yes", *others)
    assert (scene.top / "one.txt").read_text() == "mended\n"
    assert f"stays open: {one['url']}" in said(scene, "job", "discard", scene.job)


def test_a_refused_push_has_the_forges_reason_and_signed_commits_pass(scene):
    server, name, home = scene.server, scene.name, scene.home
    key, marker = home.user / f"{name}.key", home.user / "ran"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    signers = home.user / "signers"
    signers.write_text(f"* {key.with_suffix('.key.pub').read_text()}")
    hook = server.bare(name) / "hooks/pre-receive.d/signed"
    hook.write_text(
        "#!/bin/sh\nread old new ref\ncase $ref in refs/pull/*) exit; esac\n"
        "for commit in $(git rev-list $new --not --all); do\n"
        f"git -c gpg.ssh.allowedSignersFile={signers} verify-commit $commit 2>/dev/null ||\n"
        "{ echo commits must be signed; exit 1; }\ndone\n"
    )
    hook.chmod(0o755)
    scene.start(ONE + TWO)
    scene.answer(1, "push")
    item = stuck(scene, "commits must be signed")
    assert "password" not in said(scene, "job", "pr", "list", scene.job)

    config = home.user / ".gitconfig"
    before = config.read_text() if config.exists() else ""
    config.write_text(f"{before}\n[commit]\ngpgsign = true\n[gpg]\nformat = ssh\n[user]\nsigningkey = {key}\n")
    (program := home.user / "planted").write_text(f"#!/bin/sh\ntouch {marker}\n")
    program.chmod(0o755)
    run_git(scene.top, "config", "gpg.ssh.program", str(program))
    try:
        home.run("inbox", "answer", item, "retry", code=None)  # The next look may have closed it.
        assert "signs these with your key" in scene.answer(1, "push")
        item = stuck(scene, "cannot be signed", "gpg.ssh.program")
        run_git(scene.top, "config", "--unset", "gpg.ssh.program")
        subprocess.run(["ssh-keygen", "-q", "-p", "-P", "", "-N", "open sesame", "-f", key], check=True)
        said(scene, "inbox", "answer", item, "retry")
        until("it has tried", lambda: item not in scene.fleet.show(scene.job)["inbox"], 60)
        item = stuck(scene, "cannot be signed", f"hivemesh job pr open {scene.job[:12]}")
        type_passphrase(scene, re.search("ssh-agent .*", home.run("inbox", "show", item).out)[0], "open sesame")
        scene.stage(1, state="open")
        subprocess.run(["ssh-keygen", "-q", "-p", "-P", "open sesame", "-N", "", "-f", key], check=True)
        scene.answer(2, "push")
        two = scene.stage(2, state="open")
        goes_on(scene)
        accepted = said(scene, "job", "accept", scene.job, "--into", "other")
    finally:
        config.write_text(before)
    signed = scene.remote(
        "-c", f"gpg.ssh.allowedSignersFile={signers}", "log", "--format=%G?", f"main..{two['branch']}"
    )
    assert (signed.split(), marker.exists()) == (["G", "G"], False)
    assert "accepted: 2 files" in accepted
    assert [words for words in ("not signed", "gh pr create") if words in accepted] == []


def type_passphrase(scene, line, passphrase):
    ours, theirs = os.openpty()
    line = line.replace("&& hivemesh ", f"&& {' '.join(scene.home.words())} ")
    words = ["setsid", "--ctty", "--wait", "sh", "-c", line]
    with subprocess.Popen(words, env=scene.home.environ, stdin=theirs, stdout=theirs, stderr=theirs) as command:
        os.close(theirs)
        seen = b""
        while b"passphrase" not in seen:
            seen += os.read(ours, 1024)
        os.write(ours, f"{passphrase}\n".encode())
        assert command.wait(120) == 0
    os.close(ours)


def test_a_fork_is_named_at_the_start_and_a_setting_makes_drafts(scene):
    server, home = scene.server, scene.home
    server.api(
        "POST", "user/repos", {"name": f"{scene.name}-up", "auto_init": True, "default_branch": "main"}, "writer"
    )
    server.api("POST", f"repos/writer/{scene.name}-up/forks", {})
    scene.name += "-up"
    run_git(scene.top, "remote", "set-url", "origin", f"{server.url}/owner/{scene.name}.git")
    run_git(scene.top, *scene.options, "fetch", "-q")
    run_git(scene.top, "reset", "-q", "--hard", "origin/main")
    with pytest.raises(Exception, match="is a fork"):
        scene.fleet.call("job.start", cwd=str(scene.top), text="x", deliver_pr=True, asks_remote=True)
    home.run("config", "set", "forge.draft", "true")
    try:
        (plan := home.user / "plan.toml").write_text(ONE)
        started = home.run("job", "start", "--file", str(plan), "--deliver", "pr", "--detach", cwd=scene.top)
        scene.job = started.out.strip()
        assert "is a fork" in started.err
        assert "as a draft: WIP: Add one" in scene.answer(1, "push")
        scene.stage(1, state="open")
    finally:
        home.run("config", "set", "forge.draft", "false")
    assert (server.pulls(scene.name)[0]["draft"], scene.look()[0]["inbox"]) == (True, None)
