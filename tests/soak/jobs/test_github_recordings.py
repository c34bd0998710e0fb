"""Every request to GitHub on replies that were recorded there, through the real ``gh``; and the stand-in held to their
forms.

docs/internals/testing.md lists the replies that have no recording.

Needs ``gh``. It downloads both packages.
"""

import json
from collections import defaultdict
from urllib.parse import parse_qs, urlsplit

import pytest

from mesh.base.errors import PeerFault, Refused, Unreachable
from node.jobs.delivery import forge as forge_module
from node.jobs.delivery import replies
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.forge import open_forge, verdict_of
from node.jobs.state.stack import Site
from tests.support.fakes.forges import NEEDS_GH, GitHubStandIn, Reply, open_github, publish, run_git
from tests.support.fakes.recordings import Player, fetch_recordings, route_of

pytestmark = NEEDS_GH
COMMIT = "1" * 40
READ_AS = {
    "GET REPO": replies.Repository,
    "GET REPO/pulls": list[replies.Pull],
    "POST REPO/pulls": replies.Pull,
    "GET REPO/pulls/N": replies.Pull,
    "PATCH REPO/pulls/N": replies.Pull,
    "GET REPO/pulls/N/reviews": list[replies.Remark],
    "GET REPO/pulls/N/comments": list[replies.Remark],
    "GET REPO/issues/N/comments": list[replies.Remark],
    "POST REPO/issues/N/comments": replies.Remark,
    "GET REPO/collaborators/LOGIN/permission": replies.Permission,
    "GET REPO/commits/COMMIT/status": replies.Statuses,
    "POST REPO/statuses/COMMIT": replies.Status,
    "GET REPO/commits/COMMIT/check-runs": replies.Runs,
}
"""All requests but that for a log."""
LOG = "GET REPO/actions/jobs/N/logs"


@pytest.fixture(scope="module")
def recordings(tmp_path_factory):
    return fetch_recordings(tmp_path_factory.mktemp("recordings"))


@pytest.fixture
def taped(recordings):
    def find(source, route="", status=0):
        found = [
            one
            for one in recordings
            if one.source == source and route in ("", one.route) and status in (0, one.reply.status)
        ]
        assert found, (source, route)
        return found

    return find


@pytest.fixture
def player(tmp_path):
    with open_github(tmp_path / "player", Player) as server:
        yield server


def forge_at(server, repository="owner/name"):
    return open_forge(
        Site("github", server.url, repository, "origin", "main"), ForgeSettings(url=server.url), server.real_gh()
    )


def test_every_recorded_reply_to_a_request_of_ours_is_read(recordings):
    good = [one for one in recordings if one.route in READ_AS and one.reply.status in (200, 201)]
    for one in good:
        replies.parse_reply_untrusted(one.reply.body, READ_AS[one.route])
    assert ({one.route for one in good}, len(good) > 250) == (set(READ_AS), True)


async def test_the_right_to_push_and_a_repository_that_has_moved(player, taped):
    (own,), (foreign,) = (
        taped("Artifact.setUp", "GET REPO")[:1],
        taped("Artifact.testGetNonexistentArtifact", "GET REPO"),
    )
    player.play(own)
    await forge_at(player, own.value["full_name"].upper()).check()
    for recorded, name, reason in (
        ([foreign], foreign.value["full_name"], "no_push"),
        (taped("rename-repository", "GET REPO"), "owner/name", "moved"),
    ):
        player.play(*recorded)
        with pytest.raises(Refused) as refusal:
            await forge_at(player, name).check()
        assert refusal.value.reason == reason


async def test_a_pull_request_is_found_opened_read_and_given_another_base(player, taped):
    forge, (own,), (fork,) = (
        forge_at(player),
        taped("PullRequest1375.setUp", "GET REPO/pulls"),
        taped("Repository.testGetPulls", "GET REPO/pulls"),
    )
    player.play(own)
    assert (await forge.open(own.value[0]["head"]["ref"], own.value[0]["base"]["ref"], "Title", "")).number == 1
    (none,) = taped("PullRequest.testDeleteBranch", "GET REPO/pulls")[:1]
    assert [
        parse_qs(urlsplit(target).query)["head"][0].count(":") for target in (none.target, player.requests[-1][1])
    ] == [1, 1]
    (opened,), (edited,) = (
        taped("Repository.testCreatePull", "POST REPO/pulls"),
        taped("PullRequest.testEditWithAllArguments", "PATCH REPO/pulls/N"),
    )
    for listed in (none, fork):
        player.play(listed, opened, edited)
        assert (await forge.open(fork.value[0]["head"]["ref"], "main", "Title", "ä")).number == 31
        assert player.sent[-1][1].keys() <= json.loads(opened.sent).keys()
    await forge.retarget(2, "main")
    assert player.sent[-1][1].keys() <= json.loads(edited.sent).keys()
    player.play(*taped("PullRequest.setUp", "GET REPO/pulls/N")[:4])
    pulls = [await forge.pull(1) for _ in range(4)]
    assert [(one.state, bool(one.merged_at)) for one in pulls] == [
        ("closed", True),
        ("closed", False),
        ("closed", True),
        ("open", False),
    ]


async def test_statuses_and_check_runs_give_one_verdict_and_a_log_is_fetched_without_the_token(player, taped):
    forge, runs = forge_at(player), "GET REPO/commits/COMMIT/check-runs"
    no_runs = next(
        one for one in taped("CheckRun.testGetCheckRunsForRefFilterByStatus", runs) if not one.value["check_runs"]
    )
    for source, verdict in (("CommitCombinedStatus.setUp", "green"), ("create-status", "red")):
        player.play(*taped(source, "GET REPO/commits/COMMIT/status"), no_runs)
        assert verdict_of(await forge.checks(COMMIT)) == verdict
    (moved,) = taped("WorkflowJob.testAttributes", LOG)
    player.play(*taped("CommitCombinedStatus.setUp"), taped("CheckRun.testGetCheckRunsForRef", runs)[1], moved)
    player.replies[route_of("GET", moved.reply.headers["Location"])] = [
        Reply(200, b"\x1b[31m1 failed\x1b[0m\n", {"Content-Type": "text/plain"})
    ]
    assert verdict_of(checks := await forge.checks(COMMIT)) == "red"
    assert [(one.name, "1 failed" in one.words) for one in await forge.failures(COMMIT, checks)] == [
        ("test (Python 3.6)", True)
    ]
    assert [(headers["Host"], "Authorization" in headers) for headers, _ in player.sent[-2:]] == [
        ("api.github.localhost", True),
        ("logs.localhost", False),
    ]


async def test_comments_come_from_all_pages_and_name_people_and_lines(player, taped, monkeypatch):
    monkeypatch.setattr(forge_module, "PAGE", 3)
    pages, (lines,) = (
        taped("PaginatedList.testCustomPerPageIteration", "GET REPO/issues/N/comments"),
        taped("PullRequest.testGetComments", "GET REPO/pulls/N/comments"),
    )
    (reviews,) = taped("PullRequestReview.testAttributes", "GET REPO/pulls/N/reviews")
    player.play(*pages, reviews, lines)
    found = await forge_at(player).comments(1)
    said = [one for page in pages for one in page.value]
    assert ({one["user"]["type"] for one in said}, len(said)) == ({"User", "Bot"}, 7)
    assert [one.author for one in found if one.mark[0] == "c"] == [
        one["user"]["login"] * (one["user"]["type"] == "User") for one in said
    ]
    assert [one.text for one in found if one.mark[0] == "r"] == [
        one["body"] for one in reviews.value if one["state"] == "COMMENTED"
    ]
    assert [one.line for one in found if one.mark[0] == "l"] == [7, 73]
    # GitHub's `position` counts the lines of the diff. A comment on a line that has changed since has no `line`.
    outdated = json.dumps([one | {"line": None} for one in lines.value]).encode()
    player.play(*pages, reviews, lines._replace(reply=lines.reply._replace(body=outdated)))
    assert [one.line for one in await forge_at(player).comments(1) if one.mark[0] == "l"] == [7, None]


async def test_rights_are_told_or_withheld(player, taped):
    for source, answer in (
        ("Repository.testCollaboratorPermission", True),
        ("Repository.testCollaboratorPermissionNoPushAccess", None),
    ):
        player.play(*taped(source))
        assert await forge_at(player).may_write("login") is answer


async def test_a_comment_and_a_status_are_sent_as_the_recorded_ones_were(player, taped):
    (comment,), status = (
        taped("PullRequest.testCreateIssueComment", "POST REPO/issues/N/comments"),
        taped("create-status", "POST REPO/statuses/COMMIT")[0],
    )
    player.play(comment, status)
    await forge_at(player).post(1, "text")
    await forge_at(player).set_status(COMMIT, "success", "words")
    assert [body.keys() for _, body in player.sent] == [
        json.loads(comment.sent).keys(),
        json.loads(status.sent).keys() - {"target_url"},
    ]


@pytest.mark.parametrize(
    ("source", "status", "error", "words"),
    [
        ("SpecificExceptions.testRateLimitExceeded", 403, Unreachable, "rate limit"),
        ("SpecificExceptions.testAuthenticatedRateLimitExceeded", 403, Unreachable, "rate limit"),
        ("Authentication.testAuthorizationHeaderWithLogin", 401, Refused, "status 401"),
        ("errors", 422, Refused, "status 422"),
        ("Exceptions.testInvalidInput", 422, Refused, "status 422"),
        ("Exceptions.testNonJsonDataReturnedByGithub", 503, PeerFault, "status 503"),
        ("Retry.testRaisesRetryErrorAfterMaxRetries", 502, PeerFault, "status 502"),
    ],
)
async def test_an_error_is_explained_and_says_nothing_about_an_accounts_rights(
    player, taped, source, status, error, words
):
    player.play(*taped(source, status=status), route="GET REPO/collaborators/LOGIN/permission")
    with pytest.raises(error, match=words):
        await forge_at(player).may_write("login")


async def test_a_repository_that_is_not_there(player, taped):
    player.play(*taped("Exceptions.testUnknownObject", "GET REPO"))
    with pytest.raises(Refused, match="status 404"):
        await forge_at(player).check()


def fields_of(value, path=""):
    """List the paths in a JSON value, each with the type of what is there."""
    inner = (
        value.items() if isinstance(value, dict) else [("[]", one) for one in value] if isinstance(value, list) else ()
    )
    return {(path, type(value).__name__)}.union(*(fields_of(one, f"{path}.{key}") for key, one in inner))


class Noted(GitHubStandIn):
    def reply(self, method, target, headers, body):
        self.given.append((route_of(method, target), found := super().reply(method, target, headers, body)))
        return found


async def test_the_stand_in_gives_only_statuses_fields_and_types_that_were_recorded(recordings, tmp_path):
    with open_github(tmp_path / "server", Noted) as server:
        server.given, forge = [], forge_at(server)
        run_git(tmp_path, "init", "-q")
        run_git(tmp_path, "commit", "-q", "--allow-empty", "-m", "first")
        run_git(tmp_path, *publish(server, tmp_path, "name"), "push", "-q", "origin", "HEAD:refs/heads/one")
        await forge.check()
        for _ in range(2):
            await forge.open("one", "main", "One", "text")
        await forge.retarget(1, "main")
        for login, more in (("review-bot", {}), ("writer", {"review": "approve"}), ("writer", {"path": "a.txt"})):
            server.say("name", 1, login, "text", **more)
        await forge.post(1, "text")
        await forge.comments(1)
        await forge.may_write("writer")
        await forge.set_status(COMMIT, "success", "words")
        server.set_check("name", COMMIT, "unit", "failure")
        await forge.failures(COMMIT, await forge.checks(COMMIT))
        server.squash("name", 1)
        await forge.pull(1)
    given, recorded = [(route, reply) for route, reply in server.given if "REPO" in route], defaultdict(set)
    assert {route for route, _ in given} == {*READ_AS, LOG}
    for one in recordings:
        if one.route in (*READ_AS, LOG):
            recorded[one.route, one.reply.status] |= (
                fields_of(json.loads(one.reply.body or b"null")) if one.reply.status in (200, 201, 302) else set()
            )
    unknown = [
        (route, fields_of(json.loads(reply.body or b"null")) - recorded[route, reply.status]) for route, reply in given
    ]
    assert [one for one in unknown if one[1]] == []
