"""Score fusion, and the questions that stay lexical."""

import pytest

from query.search.question import question_untrusted
from query.semantic.fusion import Candidate, is_answered, is_for_models, mix
from query.semantic.passage import CHARS_MAX, passage

SPANS = {row: Candidate("a.md", "", f"Part {row}", "Boil the water first.", 1.0) for row in range(5)}


def rows(ranked):
    return [row for row, _ in ranked]


def test_a_clear_lead_in_one_score_outweighs_a_narrow_one_in_another():
    assert rows(mix(SPANS, {0: 9.0, 1: 3.0}, {0: 0.5, 1: 0.51, 2: 0.1}, {}))[:2] == [0, 1]
    assert rows(mix(SPANS, {0: 9.0, 1: 8.0}, {0: 0.4, 1: 0.6, 2: 0.1}, {0: 1.1, 1: 1.0}))[:2] == [1, 0]


def test_the_cross_encoder_counts_only_where_it_sees_some_relevance():
    cosines = {0: 0.51, 1: 0.5, 2: 0.1}
    assert rows(mix(SPANS, {}, cosines, {0: -3.0, 1: 2.0}))[:2] == [1, 0]
    assert mix(SPANS, {}, cosines, {0: -11.0, 1: -7.0}) == mix(SPANS, {}, cosines, {})


def test_copies_are_dropped_and_one_section_does_not_fill_the_page():
    spans = SPANS | {1: SPANS[0]._replace(path="copy.md"), 2: SPANS[0]._replace(text="More.")}
    assert rows(mix(spans, {}, {0: 0.53, 1: 0.52, 2: 0.51, 3: 0.5, 4: 0.1}, {})) == [0, 3, 2, 4]


def test_the_best_span_by_words_stays_among_the_first_three():
    ranked = mix(SPANS, {4: 1.0}, {0: 0.8, 1: 0.7, 2: 0.6, 3: 0.5, 4: 0.1}, {})
    assert rows(ranked) == [0, 1, 4, 2, 3]
    assert ranked == sorted(ranked, key=lambda one: -one[1])


def test_priors_count_and_a_vector_without_a_span_does_not():
    assert rows(mix({0: SPANS[0]._replace(prior=0.5), 1: SPANS[1]}, {}, {0: 0.52, 1: 0.5, 99: 0.9}, {})) == [1, 0]


def test_the_low_scores_of_a_paraphrase_do_not_cancel_a_lexical_answer():
    assert is_answered(question_untrusted("boil an egg", 5), SPANS[0], 0.3, -9.0)


@pytest.mark.parametrize(
    "text",
    [
        "what changed in 1.2.3?",
        "what does boil_fast do?",
        "ECONNRESET",
        "kettle の使い方",
        "как установить kettle",
        "wie kann ich das Wasser kochen?",
        "?!",
    ],
)
def test_versions_symbols_and_other_languages_stay_lexical(text):
    assert not is_for_models(question_untrusted(text, 5), SPANS[0])


def test_a_name_in_camel_case_is_a_word_unless_it_is_written_as_code():
    texts = ("can I use PostgreSQL?", "can I use `readFile`?", "can I use readFile()?")
    assert [is_for_models(question_untrusted(text, 5), SPANS[0]) for text in texts] == [True, False, False]


def test_an_english_question_stays_lexical_if_its_answer_is_japanese():
    question = question_untrusted("how do I pre-heat 2 cups in a café?", 5)
    assert is_for_models(question, SPANS[0])
    assert is_for_models(question, None)
    assert not is_for_models(question, SPANS[0]._replace(text="最初に kettle でお湯を沸かします。"))


@pytest.mark.parametrize(
    ("cosine", "odds", "kept", "found"),
    [
        (0.1, -11, False, False),
        (0.1, 5, True, False),
        (0.7, -11, True, False),
        (0.7, 5, True, True),
        (0.1, None, True, False),
        (0.7, None, True, False),
    ],
)
def test_only_both_models_together_overrule_the_lexical_decision(cosine, odds, kept, found):
    question = question_untrusted("boil an egg", 5)
    assert is_answered(question, SPANS[0], cosine, odds) == kept
    assert is_answered(question, None, cosine, odds) == found
    assert is_answered(question_untrusted("boil water", 5), SPANS[0], cosine, odds)


def test_a_passage_has_words_and_no_markup():
    """A change of this text needs a new PASSAGE_VERSION."""
    text = "See [the **guide**](https://example.test/a) and :func:`boil_fast` or `maxHeat`. [SEP]"
    assert (
        passage("docs/use.md", "Top\nUse\nHeat", "Boiling", text)
        == "use, heat, boiling: see the guide and boil fast or max heat . sep"
    )
    assert len(passage("a", "", "", "word " * 9000)) == CHARS_MAX
