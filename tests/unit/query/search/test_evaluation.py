import json

import pytest

from mesh.base.errors import Usage
from query.search.evaluation import Judged, bootstrap, cases_untrusted, summary, wilson

ENTRY = {"question": "où?", "gold": ["a"]}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
def test_both_forms_are_read_as_editors_save_them(encoding):
    for value, project in (([ENTRY], None), ({"about": "", "questions": [ENTRY | {"corpus": "p", "gold": "a"}]}, "p")):
        (case,) = cases_untrusted(
            json.dumps(value, ensure_ascii=False, indent="\t").replace("\n", "\r\n").encode(encoding)
        )
        assert (case.project, case.question.text, case.gold[0].pattern) == (project, "où?", "a")


def test_a_bad_file_names_its_fault():
    faults = {
        b"[\n,]": "line 2",
        b"[]": "no list",
        b"[" * 100_000: "nested",
        b'["\xe9"]': "UTF-8",
        b'[{"question": "a"}]': "needs the fields",
        b'[{"question": "", "gold": []}]': "1: the question is empty",
        b'[{"question": "a", "gold": ["("]}]': "not a regular",
    }
    for data, message in faults.items():
        with pytest.raises(Usage, match=message):
            cases_untrusted(data)


def test_intervals_have_their_textbook_values():
    assert wilson([True] * 8 + [False] * 2) == {"value": 0.8, "low": 0.49, "high": 0.943}
    assert bootstrap([0.0, 1.0] * 50) == pytest.approx({"value": 0.5, "low": 0.4, "high": 0.6}, abs=0.015)


def test_rankers_are_compared_question_by_question():
    (case,) = cases_untrusted(json.dumps([ENTRY]).encode())
    report = summary([Judged(case, {"fts5": plain, "lexical": ours}, "x", True) for plain, ours in ((2, 1), (None, 2))])
    assert [[one[key]["value"] for key in ("hit_at_1", "hit_at_5", "mrr")] for one in report["rankers"]] == [
        [0, 0.5, 0.25],
        [0.5, 1, 0.75],
    ]
    assert report["rankers"][1]["mrr_gain"] == {"value": 0.5, "low": 0.5, "high": 0.5}
    assert [miss["rank"] for miss in report["misses"]] == [2]
