"""Rank fusion, and the questions that stay lexical."""

import pytest

from query.search.question import question_untrusted
from query.semantic.fusion import Candidate, by_similarity, is_answered, is_for_models, mix
from query.semantic.passage import CHARS_MAX, passage

SPANS = {row: Candidate("a.md", "", f"Part {row}", "Boil the water first.", 1.0) for row in range(5)}


def rows(ranked):
    return [row for row, _ in ranked]


def test_two_orders_outvote_the_third():
    assert rows(mix(SPANS, [0, 1], [1, 0, 2], {})) == [0, 1, 2]
    assert rows(mix(SPANS, [0, 1], [1, 0, 2], {0: -3.0, 1: 2.0})) == [1, 0, 2]


def test_copies_are_dropped_and_one_section_does_not_fill_the_page():
    spans = SPANS | {1: SPANS[0]._replace(path="copy.md"), 2: SPANS[0]._replace(text="More.")}
    assert rows(mix(spans, [], [0, 1, 2, 3], {})) == [0, 3, 2]


def test_votes_for_different_spans_of_a_section_add_up():
    assert rows(mix(SPANS | {2: SPANS[0]._replace(text="More.")}, [0, 1], [2, 1], {})) == [0, 1, 2]


def test_priors_count_and_a_vector_without_a_span_does_not():
    assert by_similarity({0: 0.52, 1: 0.5, 99: 0.9}, SPANS | {0: SPANS[0]._replace(prior=0.5)}) == [1, 0]


@pytest.mark.parametrize(
    "text",
    ["what changed in 1.2.3?", "what does boil_fast do?", "ECONNRESET", "kettle の使い方", "как установить kettle", "wie kann ich das Wasser kochen?", "?!"],
)
def test_versions_symbols_and_other_languages_stay_lexical(text):
    assert not is_for_models(question_untrusted(text, 5), SPANS[0])


def test_an_english_question_stays_lexical_if_its_answer_is_japanese():
    question = question_untrusted("how do I pre-heat 2 cups in a café?", 5)
    assert is_for_models(question, SPANS[0])
    assert is_for_models(question, None)
    assert not is_for_models(question, SPANS[0]._replace(text="最初に kettle でお湯を沸かします。"))


@pytest.mark.parametrize(
    ("cosine", "odds", "kept", "found"),
    [(0.1, -11, False, False), (0.1, 5, True, False), (0.7, -11, True, False), (0.7, 5, True, True), (0.1, None, True, False), (0.7, None, True, False)],
)
def test_only_both_models_together_overrule_the_lexical_decision(cosine, odds, kept, found):
    question = question_untrusted("boil an egg", 5)
    assert is_answered(question, SPANS[0], cosine, odds) == kept
    assert is_answered(question, None, cosine, odds) == found
    assert is_answered(question_untrusted("boil water", 5), SPANS[0], cosine, odds)


def test_a_passage_has_words_and_no_markup():
    """A change of this text needs a new PASSAGE_VERSION."""
    text = "See [the **guide**](https://example.test/a) and :func:`boil_fast` or `maxHeat`. [SEP]"
    assert passage("docs/use.md", "Top\nUse\nHeat", "Boiling", text) == "use, heat, boiling: see the guide and boil fast or max heat . sep"
    assert len(passage("a", "", "", "word " * 9000)) == CHARS_MAX
