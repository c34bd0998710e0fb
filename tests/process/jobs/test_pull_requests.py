"""Jobs that are delivered as pull requests, on a real node: against a real Gitea, and against the stand-in
for GitHub.
"""

import os
import threading

import pytest

from tests.effort import soak_only
from tests.process.jobs import WRITER, open_job_fleet
from tests.process.nodes import until
from tests.support.fakes.forges import NEEDS_GITEA, open_gitea, open_github, publish, run_git
from tests.support.fakes.ref_stores import stored_refs

ONE = (
    '[[task]]\nname = "one"\ntitle = "Add one"\nowns = ["one.txt"]\nprompt = "WRITE one.txt first"\n'
    'verify = "test -s one.txt"\n'
)
TWO = '[[task]]\nname = "two"\nstage = 2\nrun = "cat one.txt > two.txt"\n'
CI = "The CI of a pull request fails"


def settings_for(server):
    return (
        f'hive.distil = "off"\nforge.kind = "{server.kind}"\nforge.url = "{server.url}"\n'
        f'forge.token_file = "{server.folder}/token"\nforge.poll_s = 1\nforge.ci_fix_max = 1'
    )


@pytest.fixture(scope="module", params=["github", *soak_only(pytest.param("gitea", marks=NEEDS_GITEA))])
def served(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("prs")
    with (
        (open_gitea if request.param == "gitea" else open_github)(folder / "forge") as server,
        open_job_fleet(folder, settings=settings_for(server)) as fleet,
    ):
        for name in ("gh", "ssh"):
            (fleet.home.user / "bin" / name).symlink_to(
                folder / "forge" / "bin" / name if request.param == "github" else "/bin/false"
            )
        yield fleet, server
        assert not server.token or server.token.encode() not in fleet.home.bytes_at_rest()


class Scene:
    def __init__(self, fleet, server):
        self.fleet, self.server, self.home, self.name, self.job = (
            fleet,
            server,
            fleet.home,
            f"r{os.urandom(4).hex()}",
            "",
        )
        self.top = fleet.repository(self.name)
        self.options = publish(server, self.top, self.name)

    def start(self, plan, *options):
        self.job = self.fleet.start(plan, "--deliver", "pr", *options, cwd=self.top)

    def stage(self, place, **wanted):
        """Wait until a stage has some values; ``...`` stands for any but null."""
        seen = {}

        def look():
            seen.update(self.fleet.call("job.pr.list", job=self.job))
            return next(
                (
                    one
                    for one in seen["prs"][place - 1 : place]
                    if all(one[key] if value is ... else one[key] == value for key, value in wanted.items())
                ),
                None,
            )

        try:
            return until(f"stage {place} has {wanted}", look, 180)
        except AssertionError as error:
            raise AssertionError(f"{error}: {seen}") from None

    def answer(self, place, word):
        """Read a stage's item and answer it; returns the item as it was shown."""
        item = self.stage(place, inbox=...)["inbox"]
        text = self.home.run("inbox", "show", item).out
        self.home.run("inbox", "answer", item, word)
        return text

    def open(self, plan, count=1, *options):
        self.start(plan, *options)
        for place in range(1, count + 1):
            self.answer(place, "push")
        return [self.stage(place, state="open") for place in range(1, count + 1)]

    def look(self):
        found = self.fleet.call("job.pr.watch", job=self.job)
        assert found["trouble"] is None
        return found["prs"]

    def counted(self):
        """Name the list of each row about the job; the screens add up these two lists."""
        items = ["inbox" for item in self.home.ask("inbox") if self.job[:12] in item["what"]]
        return items + ["ready" for row in self.fleet.call("ready") if row["id"] == self.job]

    def remote(self, *words):
        return run_git(self.server.bare(self.name), *words)

    def branches(self):
        return self.remote("for-each-ref", "--format=%(refname:short)", "refs/heads").split()


@pytest.fixture
def scene(served):
    served[0].forget()
    yield (found := Scene(*served))
    if found.job:
        found.fleet.call("job.pr.watch", job=found.job, off=True)


def test_two_stages_become_two_pull_requests_that_a_person_merges(scene):
    server, name = scene.server, scene.name
    (scene.top / "private.txt").write_text("not committed")
    scene.start(TWO + ONE)
    scene.stage(1, inbox=...)
    assert scene.fleet.wait(scene.job, "ready")["deliver"] == "pr"
    assert (scene.look()[1]["inbox"], scene.branches()) == (None, ["main"])
    assert scene.counted() == ["inbox"]
    assert "+first" in scene.answer(1, "push")
    assert "b/one.txt" not in scene.answer(2, "allow")
    one, two = scene.stage(1, state="open"), scene.stage(2, state="open")
    assert scene.counted() == ["ready"]
    assert [(pull["head"]["ref"], pull["base"]["ref"]) for pull in server.pulls(name)] == [
        (one["branch"], "main"),
        (two["branch"], one["branch"]),
    ]
    assert scene.remote("ls-tree", "--name-only", two["branch"]).split() == ["a.txt", "one.txt", "two.txt"]
    assert two["url"] in scene.home.run("anthrex", "run", "prs", scene.job).out
    server.squash(name, 1)
    moved = scene.stage(
        2, base="main", pushed=until("it moves", lambda: (now := scene.look()[1]["pushed"]) != two["pushed"] and now)
    )
    assert scene.remote("diff", "--name-only", f"main...{moved['pushed']}") == "two.txt"
    assert [(pull["state"], pull["base"]["ref"]) for pull in server.pulls(name)][1] == ("open", "main")
    server.squash(name, 2)
    until("it is accepted", lambda: scene.fleet.show(scene.job)["state"] == "accepted", 120)
    assert run_git(scene.top, "branch", "--format=%(refname:short)") == "main"
    changes = [
        (method, path.partition(name)[2])
        for method, path in getattr(server, "requests", ())
        if method != "GET" and name in path
    ]
    assert changes == [("POST", "/pulls"), ("POST", "/pulls"), ("PATCH", "/pulls/2")] or server.kind == "gitea"


def test_a_job_is_refused_before_it_starts_if_it_could_not_be_delivered_and_a_local_one_can_be_later(scene):
    home, top = scene.home, scene.top
    job = scene.fleet.run(ONE + TWO.replace("stage", 'after = ["one"]\nstage'), cwd=top)["job"]
    assert "job pr open" in home.fault("job", "pr", "list", job, code=5)["hint"]
    assert "no open pull request" in home.fault("job", "pr", "comment", job, code=5)["message"]
    scene.job = job
    assert [one["steps"] for one in home.ask("job", "pr", "open", job)["prs"]] == [["one", "two"]]
    assert home.ask("anthrex", "run", "watch", job, "--off")["prs"][0]["inbox"] is None
    run_git(top, "commit", "-q", "--allow-empty", "-m", "not pushed")
    words = ("job", "start", "--single", "WRITE x y", "--deliver", "pr")
    assert "git push first" in home.fault(*words, code=5, cwd=top)["hint"]
    assert "no remote" in home.fault(*words, code=5, cwd=scene.fleet.shop)["message"]
    assert {ref.split("/")[3] for ref in stored_refs(home.home, top, "refs/hivemesh/job")} == {job}


def test_a_kill_of_the_node_repeats_neither_push_nor_pull_request_nor_fix(scene):
    server, name, home = scene.server, scene.name, scene.home
    scene.start(ONE)
    item = scene.stage(1, inbox=...)["inbox"]
    home.kill()
    home.up()
    until("the item is back unasked", lambda: item in home.run("inbox", "--json").out, 120)
    # The node dies once the push has arrived, and on the stand-in again once the pull request exists, each time before
    # it hears of that.
    hook, count, opened = (
        server.bare(name) / "hooks" / ("post-receive.d/zz" if server.kind == "gitea" else "post-receive"),
        server.folder / f"{name}.pushes",
        threading.Event(),
    )
    hook.write_text(f"#!/bin/sh\ncut -d' ' -f3 >> {count}\nuntil test -e {count}.go; do sleep 0.1; done\n")
    hook.chmod(0o755)
    run_git(server.bare(name), "config", "core.hooksPath", str(server.bare(name) / "hooks"))
    try:
        scene.answer(1, "push")
        until("the push has arrived", count.exists, 120)
        home.kill()
    finally:
        count.with_name(f"{count.name}.go").touch()
    if server.kind == "github":
        killed = threading.Event()
        server.after = lambda method, _: method == "POST" and (opened.set(), killed.wait(120))
        home.up()
        assert opened.wait(120)
        home.kill()
        killed.set()
    home.up()
    one = scene.stage(1, state="open")
    scene.fleet.on(WRITER, CI).play(f"HOLD {name}\nWRITE one.txt mended")
    server.set_check(name, one["pushed"], "unit", "failure")
    until("the fix runs", lambda: name in scene.fleet.holding, 120)
    home.kill()
    home.up()
    scene.fleet.release(name)
    scene.stage(1, ci_fixes=1, inbox=...)
    pushed = [ref for ref in count.read_text().split() if ref != "refs/pull/1/head"]  # Gitea pushes that itself.
    assert (len(server.pulls(name)), pushed, len(scene.fleet.prompts(WRITER, CI))) == (
        1,
        [f"refs/heads/{one['branch']}"],
        1,
    )
