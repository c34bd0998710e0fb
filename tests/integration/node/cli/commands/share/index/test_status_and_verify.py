import json

import pytest

from query.indexing.ledger import REASONS
from query.indexing.project_files import indexed_projects
from query.indexing.status import index_status
from tests.support.fakes.commands import call_here
from tests.support.fakes.indexes import commit

TOKEN = "ghp_" + "a1B2" * 9


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    folder = tmp_path_factory.mktemp("status")
    commit(
        folder / "shop",
        {
            "a.md": f"# Cleaning\n\nUse vinegar.\n\n# Login\n\n{TOKEN}\n",
            ".env": "",
            f"{TOKEN}.md": "",
            "\x1b[2J.md": "",
        },
    )
    assert call_here(folder / "h", "share", "index", "build", str(folder / "shop")).code == 0
    return folder / "h"


def test_status_names_each_file_that_was_left_out_but_no_secret(home):
    assert index_status(home / "index", "shop", with_files=True)["left_out"] == [
        {"path": "\x1b[2J.md", "reason": "path"},
        {"path": ".env", "reason": "denied"},
        {"path": "[secret].md", "reason": "secret"},
        {"path": "a.md", "reason": "secret", "spans": 1, "lines": [5]},
    ]
    text = call_here(home, "share", "index", "status", "shop").out
    assert f"{REASONS['denied']}\n    .env\n" in text
    assert "a.md:5" in text
    assert "\x1b" not in text
    (home / "index/broken.db").write_text("no database")
    broken, shop = json.loads(call_here(home, "share", "index", "status", "--json").out)
    assert "damaged" in broken["problem"]
    assert (shop["stale"], shop["outdated"], shop["follows"], shop["files_total"]) == (False, False, None, 4)
    assert call_here(home, "share", "index", "build", "--remove", "broken").code == 0
    assert indexed_projects(home / "index") == ["shop"]


def test_verify_notices_a_change_of_any_field(home, tmp_path):
    answer = call_here(home, "share", "index", "ask", "shop", "vinegar", "--json").out
    (tmp_path / "answer.json").write_text(answer, encoding="utf-16")
    for source in ("shop", answer, str(tmp_path / "answer.json")):
        assert call_here(home, "share", "index", "verify", source)[:2] == (0, "1 citation verified\n")
    quote = json.loads(answer)["answers"][0]
    wrong = {"commit": "1" * 40, "path": "b.md", "blob": "1" * 40, "sha256": "0", "lines": [2, 3], "bytes": [1, 10**30]}
    forged = [
        *(quote["citation"] | {name: value} for name, value in wrong.items()),
        quote | {"text": "Use bleach."},
        quote,
    ]
    ran = call_here(
        tmp_path / "outsider",
        "share",
        "index",
        "verify",
        json.dumps(forged),
        "--repo",
        str(home.parent / "shop"),
        "--json",
    )
    assert ran.code == 1
    assert [one["problem"] for one in json.loads(ran.out)["failed"]] == [
        "commit",
        "path",
        "blob",
        "sha256",
        "lines",
        "sha256",
        "text",
    ]


@pytest.mark.parametrize(
    "words",
    [
        "status none",
        "status ../x",
        "verify none",
        "verify {",
        "verify []",
        'verify {"sha256":1}',
        "build --remove none",
        "build --remove --watch",
    ],
)
def test_mistakes_are_usage_errors(home, words):
    assert call_here(home, "share", "index", *words.split())[:2] == (2, "")
