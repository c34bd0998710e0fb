import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from query.search.question import (
    ALSO_BYTES_MAX,
    ALSO_MAX,
    LIMIT_MAX,
    QUESTION_BYTES_MAX,
    TERMS_MAX,
    BadQuestion,
    camel_parts,
    folded,
    question_untrusted,
    terms_of,
)


def words(text: str) -> list[str]:
    return [term.word for term in question_untrusted(text).terms]


def test_words_without_meaning_are_left_out_unless_nothing_else_is_there():
    assert words("How do I boil the water?") == ["boil", "water"]
    assert words("what is it") == ["what", "is", "it"]


def test_words_that_only_frame_a_question_are_looked_up_but_marked():
    assert [(term.word, term.is_framing) for term in terms_of("How is auth structured here?")] == [
        ("auth", False),
        ("structured", True),
    ]


def test_no_character_of_a_question_is_an_operator():
    """Quotes, operators, wildcards and columns are nothing but separators."""
    for term in terms_of("\"unbalanced NEAR( title:x ^y a* OR -b ' C++ grammar::fa 2026-12-15"):
        assert term.word.isalnum()


def test_composed_and_decomposed_letters_are_one_word():
    assert words(unicodedata.normalize("NFD", "naïve façade")) == words(unicodedata.normalize("NFC", "naïve façade"))


def test_a_class_name_also_means_its_parts():
    assert camel_parts("MockClock.jump_now of HTTPServer") == "Mock Clock HTTP Server"


def test_terms_are_bounded():
    """A long question costs no more than a short one."""
    assert len(terms_of(" ".join(f"word{n}" for n in range(500)))) == TERMS_MAX
    assert len(words("x" * 5000)[0]) == 64


def test_characters_that_expand_give_no_longer_question():
    assert len(folded("\ufdfa" * 2700)) == QUESTION_BYTES_MAX


@pytest.mark.parametrize("size", [QUESTION_BYTES_MAX + 1, 1 << 20])
def test_a_long_question_is_refused(size):
    with pytest.raises(BadQuestion, match="at most 8192 bytes"):
        question_untrusted("a" * size)


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        *(((text,), "no_question") for text in (None, ["a"], "  \n", "\0")),
        *((("a", limit), "bad_limit") for limit in (0, 21, True, "5", 1e9)),
        *((("a", 5, kinds), "bad_kinds") for kinds in ("fact", ["body"], [[]], {})),
    ],
)
def test_a_bad_question_has_a_reason(arguments, reason):
    with pytest.raises(BadQuestion) as caught:
        question_untrusted(*arguments)
    assert caught.value.reason == reason
    assert "\n" not in caught.value.message


@pytest.mark.parametrize("also", [5, [5], ["b"] * (ALSO_MAX + 1), ["b" * (ALSO_BYTES_MAX + 1)]])
def test_other_phrasings_are_a_few_short_texts(also):
    with pytest.raises(BadQuestion, match="also takes up to"):
        question_untrusted("a", also=also)
    assert question_untrusted("a", also=["b" * ALSO_BYTES_MAX] * ALSO_MAX).also == ("b" * ALSO_BYTES_MAX,)


def test_an_unpaired_surrogate_is_accepted():
    question = question_untrusted("boil \ud83d water")
    assert [term.word for term in question.terms] == ["boil", "water"]


@given(st.text(max_size=400), st.integers(1, LIMIT_MAX))
def test_every_text_is_a_question_or_empty(text, limit):
    if not text.replace("\0", " ").strip():
        with pytest.raises(BadQuestion):
            question_untrusted(text, limit)
        return
    question = question_untrusted(text, limit)
    question.text.encode()
    assert len(question.terms) <= TERMS_MAX
