"""Indexing with real processes: beside a server, a node and other indexers, and after kill -9."""

import http.client
import json
import signal
import subprocess
import sys
import urllib.parse
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from query.indexing.indexer import index_repository
from tests.process.nodes import ROOT, open_network, until
from tests.support.fakes.indexes import commit, git, search

HALTING = """
import pathlib, sys
from query.indexing.indexer import index_repository
index_repository(pathlib.Path(sys.argv[1]), "p", pathlib.Path(sys.argv[2]), lambda *_: input("writing\\n"))
"""


@pytest.fixture
def node(tmp_path):
    with open_network(tmp_path) as network:
        yield network.node("laptop")


def page(word):
    return {"a.rst": f"Cleaning\n========\n\nClean the kettle with {word}.\n"}


def test_a_second_indexer_waits_and_cleans_up_after_a_killed_one(tmp_path):
    folder, indexes = tmp_path / "r", tmp_path / "index"
    commit(folder, page("vinegar"))
    index_repository(folder, "p", indexes)
    commit(folder, page("lemon"))
    with subprocess.Popen(
        [sys.executable, "-c", HALTING, folder, indexes], cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as first:
        assert first.stdout.readline() == b"writing\n"

        def on_wait():
            first.kill()
            first.wait()
            assert list(indexes.glob(".*"))
            assert search(indexes / "p.db", "vinegar")
            commit(folder, page("soda"))

        report = index_repository(folder, "p", indexes, on_wait=on_wait)
    assert search(report.path, "soda")
    assert sorted(path.name for path in indexes.iterdir()) == ["p.checked", "p.db", "p.head"]


def test_watch_pauses_on_another_branch_and_ends_with_the_index(node, tmp_path):
    folder = tmp_path / "shop"
    first = commit(folder, {})
    watch = node.begin("share", "index", "build", str(folder), "--watch")
    assert first[:12].encode() in watch.stdout.readline()
    git(folder, "checkout", "-b", "private")
    commit(folder, page("canary"))
    assert any(b"paused" in line for line in watch.stderr)
    git(folder, "checkout", "main")
    assert commit(folder, page("lemon"))[:12].encode() in watch.stdout.readline()
    node.run("share", "index", "build", "--remove", cwd=folder)
    assert "no index" in node.finish(watch, code=2).err


def serve(node):
    """Start the locked-up server, and return a function that asks it."""
    token = node.ask("share", "add", "--outsider", "shop", "--rate", "6000", "--per-day", "100000")["token"]
    server = node.begin("--json", "share", "index", "serve", "--listen", "127.0.0.1:0")
    address = urllib.parse.urlsplit(json.loads(server.stdout.readline())["serve_at"]).netloc

    def ask():
        with closing(http.client.HTTPConnection(address, timeout=60)) as connection:
            headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
            connection.request("POST", "/v1/projects/shop/ask", '{"question": "clean the kettle"}', headers)
            response = connection.getresponse()
            return json.load(response) if response.status == 200 else response.status

    return ask


def test_the_server_follows_swaps_staleness_and_removal(node, tmp_path):
    folder = tmp_path / "shop"
    words = {commit(folder, page("vinegar")): "vinegar"}
    node.ask("share", "index", "build", str(folder), "--follow")
    node.up()
    ask = serve(node)

    def serves(head):
        with ThreadPoolExecutor(2) as pool:
            for found in pool.map(lambda _: ask(), range(2)):
                if found == 429:  # On a busy machine the node needs longer than a request waits.
                    return False
                assert words[found["index_commit"]] in found["answers"][0]["text"]
        return (found["index_commit"], found["stale"]) == (head, False)

    for word in ("lemon", "soda"):
        head = commit(folder, page(word))
        words[head] = word
        until("the node has indexed the commit", lambda head=head: serves(head), 120)
    assert node.end(signal.SIGTERM) == 0
    folder.rename(tmp_path / "away")
    assert ask() == 429  # No node can tell what the branch still has.
    (tmp_path / "away").rename(folder)
    assert serves(head)
    commit(folder, page("sand"))
    assert ask() == 429
    node.run("share", "index", "build", "--remove", "shop")
    assert ask() == 404
    assert b"kettle with" not in node.bytes_at_rest()
