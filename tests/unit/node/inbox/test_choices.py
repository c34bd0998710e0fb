"""Choices as positions in an item's text, and the items of versions that send none."""

import json
from dataclasses import replace

import pytest

from mesh.base.codec import decode_untrusted, encode
from mesh.base.errors import Refused, Usage
from node.base.messages.inbox import QuestionSpan, SessionRequest, Span
from node.base.messages.tasks import WaitingBody
from node.inbox.inbox import InboxItem
from node.inbox.items.call_text import escaped_lines, questions_of, questions_text, with_answers
from node.inbox.items.choices import Asked, Choice
from node.inbox.items.item import make_item
from node.inbox.items.offers import read_picks, with_offers
from node.inbox.records import BODY_BYTES_MAX
from node.inbox.sources.questions import chosen
from node.tasks.agent.prompt_format import encode_answer, question_body, read_question_untrusted
from tests.support.fakes.questions import random_questions
from tests.unit.node.inbox.test_prompt_format import TASK, asked

TABLE = Asked("Go on?", (Choice("Yes: drop it", "for good"), Choice("Yes: keep it")))


def item_of(*questions):
    request = SessionRequest("dialog", "claude")
    return make_item("question", "s", questions_text(questions), request, nonce=bytes(48), now_ms=1)


def row_of(body):
    return with_offers(InboxItem(bytes(16), body).json("mini") | {"can_answer": True}, body.asked)


def test_sessions_and_tasks_get_the_chosen_labels_whatever_the_texts():
    for seed in range(150):
        questions, numbers, answers = random_questions(seed)
        given, choices = {"questions": questions}, [",".join(map(str, one)) for one in numbers]
        item = item_of(*questions_of(given))
        decode_untrusted(WaitingBody, encode(item.published()), bytes_max=BODY_BYTES_MAX)
        row = row_of(item.whole())
        assert [[(each["label"], each["about"] or "") for each in one["choices"]] for one in row["asked"]] == [
            [tuple(map(escaped_lines, each.values())) for each in one["options"]] for one in questions
        ]
        assert with_answers(given, "", read_picks(row, choices, [])[0])["answers"] == answers, seed

        prompt = read_question_untrusted(asked("AskUserQuestion", **given), "1", TASK)
        picks, _ = read_picks(row_of(question_body(prompt, TASK, "laptop", 1, full=True)), choices, [])
        decision = json.loads(encode_answer(prompt, True, "", picks))["hookSpecificOutput"]["decision"]
        assert decision["updatedInput"]["answers"] == answers, seed


def test_the_digest_covers_where_a_label_ends():
    one, other = (item_of(Asked("?", (choice,))).body for choice in (Choice("a: b"), Choice("a", "b")))
    assert (one.command == other.command, one.digest == other.digest) == (True, False)


@pytest.mark.parametrize("choices", [["3"], ["0"], ["1,2"], [""], ["1", "1"], ["x"], ["-1"]])
def test_an_answer_that_does_not_fit_is_refused(choices):
    with pytest.raises((Refused, Usage)):
        read_picks(row_of(item_of(TABLE).body), choices, [])


@pytest.mark.parametrize("spans", [(), (QuestionSpan(Span(5, 9999), False, ()),)])
def test_without_usable_positions_a_question_is_answered_in_words(spans):
    assert read_picks(row_of(replace(item_of(TABLE).body, asked=spans)), [""], ["drop it"])[1] == "drop it"


def test_an_option_of_a_decision_can_have_a_colon():
    assert chosen(("Yes", "Yes: keep"), True, "Yes: keep: for now") == ("Yes: keep", "for now")
