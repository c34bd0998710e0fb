"""What a model, and the store of lessons, get to see of a session."""

from __future__ import annotations

import pytest

from hive.distil import recurring
from hive.distil.excerpts import PERSON, Excerpt, Step
from hive.observation.corrections import correction_untrusted
from hive.observation.signature import Failure

SECRET = "hunter2x9"
SAID = f"Always log in with PASSWORD={SECRET} first."
CALL = Step(0, "Bash", f"PASSWORD={SECRET} make deploy", f"error: PASSWORD={SECRET} was refused", failed=True)
TEXTS = {
    "message": lambda: recurring.short_message(SAID),
    "instruction files": lambda: recurring.prompt_for([], [], SAID),
    "known lesson": lambda: recurring.prompt_for([], [SAID]),
    "failure": lambda: Excerpt(CALL, [], Failure("error", "It failed.")).text(),
    "correction": lambda: Excerpt(Step(0, PERSON, SAID), []).text(),
    "stored correction": lambda: correction_untrusted(SAID, refused=False),
}


@pytest.mark.parametrize("kind", TEXTS)
def test_a_secret_is_in_no_text(kind: str) -> None:
    text = TEXTS[kind]()
    assert "PASSWORD=<secret>" in text
    assert SECRET not in text


def test_further_messages_reach_a_model_only_with_the_wider_consent() -> None:
    assert recurring.reason_to_skip(SAID, is_further=True, is_wide=False) == "need_wider_consent"
    assert recurring.reason_to_skip(SAID, is_further=True, is_wide=True) == ""
    assert recurring.reason_to_skip(SAID, is_further=False, is_wide=False) == ""


@pytest.mark.parametrize(
    ("fields", "count"), [("messages = [1]", 1), ("messages = [1, 7, 8]", 0), ("messages = [1]\nreplaces = 0", 0)]
)
def test_a_proposal_with_made_up_sources_is_dropped(fields: str, count: int) -> None:
    messages = [recurring.Message("claude", "s", 0, "run the linter")]
    assert len(recurring.instructions_in(f"[[lesson]]\nrule = 'Lint.'\n{fields}", messages, 1)) == count
