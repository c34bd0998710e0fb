import pytest

from query.indexing.encoding import decode_untrusted
from query.indexing.indexer import index_repository
from query.indexing.verify import stored_citations, verify
from tests.support.fakes.indexes import commit, rows, search

PAGE = "# Café\r\n\r\nDie Größe der Tür.\r\n\r\n## Naïve\r\n\r\nA façade of “glass”.\r\n"
JAPANESE = "# 設定\n\nこの節ではサーバーの設定について説明します。\n"
RUSSIAN = "Это руководство описывает установку программы.\n"


@pytest.mark.parametrize(
    ("text", "encoding"),
    [
        (PAGE, "cp1252"),
        (PAGE, "utf-16-be"),
        (JAPANESE, "cp932"),
        (JAPANESE, "euc_jp"),
        (f"# coding: koi8-r\n{RUSSIAN}", "koi8-r"),
    ],
)
def test_encodings_are_recognised(text, encoding):
    assert decode_untrusted(text.encode(encoding)) == (text, encoding)


@pytest.mark.parametrize(
    "data",
    [
        RUSSIAN.encode("cp1251"),
        "研究生命科学的方法".encode("gbk"),
        "시스템 설정 방법".encode("euc_kr"),
        PAGE.encode() + b"\xff",
        b"\xff\xfea",
    ],
)
def test_text_is_not_garbled_by_a_guess(data):
    assert decode_untrusted(data) is None


def test_other_encodings_and_long_lines_are_found_and_their_citations_hold(tmp_path):
    page = f"{PAGE}\r\n## Login\r\n\r\nDB_PASS=canary22\r\n"
    files = {f"{name}.md": page.encode(name) for name in ("utf-8", "utf-8-sig", "utf-16", "utf-32", "cp1252")}
    others = {
        "latin1.md": "# café latin\n".encode("latin-1"),
        "ja.md": JAPANESE.encode("cp932"),
        "wide.md": "One more sentence. " * 900 + "Use vinegar.",
    }
    commit(tmp_path / "r", files | others)
    report = index_repository(tmp_path / "r", "p", tmp_path / "index")
    assert (report.skipped, report.spans_dropped) == ({}, {"secret": 5})
    assert [search(report.path, word)[0].path for word in ("latin", "設定", "vinegar")] == list(others)
    assert (
        len({tuple((row[3], row[7], row[8], row[-1]) for row in rows(report.path) if row[0] == name) for name in files})
        == 1
    )
    assert {problem for _, problem in verify(tmp_path / "r/.git", stored_citations(tmp_path / "index/p.db"))} == {None}
