import hashlib
import subprocess
from pathlib import Path
from types import SimpleNamespace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from mesh.base.errors import Usage
from query.indexing import screen
from query.indexing.indexer import index_repository, remove_index
from query.indexing.status import index_status
from query.search.index import Index
from query.semantic.vectors import DIMENSIONS, vectors_path
from tests.support.fakes.indexes import commit


def spans_of(path: str) -> list[tuple]:
    index = Index(Path(path))
    statement = (
        "SELECT path, sha, b0, b1, l0, l1, sha256, text, heading, trail FROM span JOIN blob ON blob.id = span.blob"
    )
    rows = index._file.read(lambda connection: list(connection.execute(statement)), time_ms_max=5000)
    index.close()
    return rows


def blob(folder: Path, sha: str) -> bytes:
    return subprocess.run(["git", "-C", str(folder), "cat-file", "blob", sha], check=True, capture_output=True).stdout


def assert_verbatim(folder: Path, path: str) -> int:
    rows = spans_of(path)
    for name, sha, start, end, first, last, digest, text, _, _ in rows:
        data = blob(folder, sha)
        assert (
            subprocess.run(
                ["git", "-C", str(folder), "rev-parse", f"HEAD:{name}"], check=True, capture_output=True, text=True
            ).stdout.strip()
            == sha
        )
        assert data[start:end] == text.encode()
        assert hashlib.sha256(data[start:end]).digest() == digest
        assert (first, last) == (data.count(b"\n", 0, start) + 1, data.count(b"\n", 0, end - 1) + 1)
    return len(rows)


def test_every_citation_hashes_to_the_committed_blob(kettle, tmp_path):
    report = index_repository(kettle, None, tmp_path / "index")
    assert assert_verbatim(kettle, report.path) == report.spans > 5
    assert (report.project, report.files_total, report.files_indexed, report.skipped) == ("kettle", 3, 3, {})
    assert not any("CANARY" in row[7] for row in spans_of(report.path))


LINES = st.lists(
    st.sampled_from(
        [
            "# One",
            "## Tw\u00f6 `x`",
            "words here",
            "\u00fcber w\u00f6rter",
            "",
            "",
            "- item one",
            "```",
            "def f(a=1):",
            "    '''Words.'''",
            "    return 1",
            "<!-- hid -->",
            "<h2>Html head</h2>",
            "Title",
            "=====",
            ".. note:: x",
            "   deep",
            "| a | b |",
            "|---|---|",
            "> quote words",
            "\tindented",
            "a\rb words",
            "===",
            "---",
        ]
    ),
    max_size=40,
)


@settings(
    max_examples=5, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow]
)
@given(LINES, st.sampled_from(["\n", "\r\n"]))
def test_any_document_is_cited_verbatim(tmp_path_factory, commit, lines, end):
    folder = tmp_path_factory.mktemp("r")
    text = end.join(lines)
    commit(folder / "r", {"a.md": text, "b.rst": text, "c.py": text, "d.txt": "x"})
    report = index_repository(folder / "r", "p", folder / "index")
    assert_verbatim(folder / "r", report.path)
    assert report.files_total == report.files_indexed + sum(report.skipped.values())


def test_every_entry_is_counted_under_its_reason(tmp_path, commit, run_git):
    folder = tmp_path / "r"
    outside = tmp_path / "outside.md"
    outside.write_text("# Out\n\nCANARY outside\n")
    folder.mkdir()
    (folder / "link.md").symlink_to(outside)
    commit(
        folder,
        {
            "good.md": "# Good\n\nwords to keep\n",
            "data": "no ending\n",
            "empty.md": "",
            "image.png": b"\x89PNG",
            "odd.md": b"# \xf0\xf1\xf2\xf3 CANARY",
            "nul.md": b"# has\n\0 CANARY\n",
            "big.md": b"CANARY words\n" * 90_000,
            "wide.py": "CANARY " * 700,
            "lfs.md": "version https://git-lfs.github.com/spec/v1\nCANARY\n",
            "broken.py": "def CANARY(:\n",
            "secrets/a.md": "# S\n\nCANARY words\n",
            ".env.md": "CANARY words",
            "gen/x.md": "# G\n\nCANARY words\n",
            ".gitattributes": "gen/* linguist-generated\nout.md export-ignore\n",
            "out.md": "# O\n\nCANARY words\n",
            "hide/x.md": "# H\n\nCANARY words\n",
            ".queryignore": "hide/\n",
            "ghp_" + "a1B2" * 9 + ".md": "# T\n\nCANARY words\n",
            "a\nb.md": "# N\n\nCANARY words\n",
        },
    )
    run_git(folder, "update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},module")
    run_git(folder, "commit", "-q", "-m", "module")
    report = index_repository(folder, "p", tmp_path / "index")
    assert report.skipped == {
        "binary": 1,
        "denied": 2,
        "encoding": 1,
        "export_ignored": 1,
        "format": 4,
        "generated": 1,
        "ignored": 1,
        "lfs": 1,
        "long_line": 1,
        "no_text": 1,
        "path": 1,
        "secret": 1,
        "submodule": 1,
        "symlink": 1,
        "too_large": 1,
        "unparsable": 1,
    }
    assert report.files_total == report.files_indexed + sum(report.skipped.values())
    assert report.as_json()["skipped"]["symlink"] == 1
    assert b"canary" not in Path(report.path).read_bytes().lower()


def test_an_mdx_page_is_quoted_without_the_parts_that_readers_do_not_see(tmp_path, commit):
    text = (
        "---\ntitle: x\n---\nimport Tabs from '@theme/Tabs'\nimport b from 'CANARY'\n\nexport const meta = {\n"
        "  CANARY: 1\n}\n\n# Links\n\n{/* CANARY comment */}\n\n"
        "A link adds {/* CANARY inline */} work.\n\n<Tabs>\n\n## Batching\n\n```tsx\nimport { shown } from 'x'\n\n"
        "{/* shown */}\n```\n\n</Tabs>\n\nimport duties apply.\n"
    )
    commit(tmp_path / "r", {"docs/links.mdx": text})
    report = index_repository(tmp_path / "r", "p", tmp_path / "index")
    assert assert_verbatim(tmp_path / "r", report.path) == report.spans
    whole = " ".join(row[7] for row in spans_of(report.path))
    assert "CANARY" not in whole
    assert "import { shown } from 'x'\n\n{/* shown */}" in whole
    assert {row[8] for row in spans_of(report.path)} == {"Links", "Batching"}


def test_spans_with_secrets_are_dropped_and_hidden_text_is_cut_out(tmp_path, commit):
    token = "ghp_" + "aB3d" * 9
    text = (
        f"# Use\n\nplain words\n\n## Setup\n\nset {token} as the token\n\n## More\n\n"
        "before <!-- CANARY comment --> after words\n\n"
        f"## Key {token}\n\nunder a CANARY heading\n\n### Deeper\n\nCANARY too\n"
    )
    commit(tmp_path / "r", {"a.md": text, "b.py": f"def f(key='{token}'):\n    '''CANARY words'''\n"})
    report = index_repository(tmp_path / "r", "p", tmp_path / "index")
    data = Path(report.path).read_bytes()
    assert token.encode() not in data
    assert b"CANARY" not in data
    assert report.spans_dropped == {"secret": 4}
    assert sorted(row[7] for row in spans_of(report.path)) == [
        "# Use\n\nplain words",
        "## More\n\nbefore",
        "after words",
    ]


def test_the_spans_of_a_file_are_limited_and_counted(monkeypatch):
    monkeypatch.setattr(screen, "FILE_SPANS_MAX", 3)
    found = screen.screen_untrusted("a.md", "".join(f"# H{n}\n\nwords {n}\n\n" for n in range(10)).encode())
    assert (len(found.spans), found.over_limit) == (3, 7)


def test_progress_is_reported(kettle, tmp_path):
    told = []
    index_repository(kettle, None, tmp_path / "index", lambda done, total: told.append((done, total)))
    assert told == [(1, 3), (2, 3), (3, 3)]


def test_a_repository_without_commits_is_a_usage_error(tmp_path, run_git):
    run_git(tmp_path, "init", "-q")
    with pytest.raises(Usage, match="no commits yet"):
        index_repository(tmp_path, None, tmp_path / "index")
    assert not (tmp_path / "index").exists()


@pytest.mark.parametrize("name", ["../up", "Upper", ".hidden", "a/b", "x" * 65])
def test_bad_project_names_are_refused(kettle, tmp_path, name):
    with pytest.raises(Usage):
        index_repository(kettle, name, tmp_path / "index")


def test_vectors_go_when_a_file_is_ignored_and_when_the_index_is_removed(tmp_path, monkeypatch):
    def embed(text):
        return (b"P" if "private" in text else b"O") * DIMENSIONS

    monkeypatch.setattr("query.semantic.extra.is_installed", lambda _: True)
    monkeypatch.setattr("query.semantic.extra.Models", lambda *_, **__: SimpleNamespace(embed=embed))
    for files, is_stored in (
        ({"a.md": "The private plan.", "b.md": "The open guide."}, True),
        ({".queryignore": "a.md"}, False),
    ):
        commit(tmp_path / "r", files)
        index_repository(tmp_path / "r", "p", tmp_path / "index")
        stored = vectors_path(tmp_path / "index", "p").read_bytes()
        assert (embed("open") in stored, embed("private") in stored) == (True, is_stored)
    remove_index(tmp_path / "index", "p")
    assert list((tmp_path / "index").iterdir()) == []


def test_the_status_names_the_error_in_a_manifest(tmp_path):
    commit(tmp_path / "r", {"package.json": "{\n<<<<<<< HEAD\n"})
    index_repository(tmp_path / "r", "p", tmp_path / "index")
    left_out = index_status(tmp_path / "index", "p", with_files=True)["left_out"]
    assert left_out == [{"path": "package.json", "reason": "unparsable", "cause": "line 2: a merge conflict"}]
