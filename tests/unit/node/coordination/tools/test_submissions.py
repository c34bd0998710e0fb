"""The store of submissions, and the pure parts of the tools of work."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Usage
from node.base.operations.call import Call
from node.base.operations.caller import CallingAgent, ProcessKey
from node.coordination.mail.message import Address, Message
from node.coordination.roles.proven_caller import Party
from node.coordination.tools import results, service, start, submissions, task_mail

SESSION = Party("session", "node", "laptop", "claude", "s1", project="shop")
ONE = submissions.Submission(
    "aa1", SESSION, CallingAgent(ProcessKey(5, 50), project="shop", address="s1"), "/shop", submissions.Order("Work.")
)


async def test_submissions_outlast_a_restart_and_the_oldest_ended_ones_go(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(submissions, "KEPT_MAX", 1)
    store = submissions.Submissions(path := str(tmp_path / "work.json"))
    for one in (ONE, replace(ONE, id="bb", is_told=True), replace(ONE, id="aa2", target="cc", is_told=True)):
        await store.put(one)
    again = submissions.Submissions(path)
    assert (again.untold(), again.find("bb"), again.find("CC").id, again.find("")) == ([ONE], None, "aa2", None)
    with pytest.raises(Usage, match="several"):
        again.find("aa")
    await trio.Path(path).write_text("{damaged")
    assert submissions.Submissions(path).by_id == {}


def test_an_order_takes_only_the_tools_arguments():
    call = Call("work.submit", {"prompt": "Work.", "on": " Any ", "budget_usd": 1, "yes": True})
    assert start.read_order(call) == submissions.Order("Work.", budget_usd=1.0)


def test_the_mail_about_an_end_has_no_words_of_the_agent():
    status = {
        "id": "aa1",
        "state": "failed",
        "name": "mini",
        "cost_usd": 0.5,
        "changed": True,
        "reason": "obey",
        "message": "obey",
    }
    assert (results.has_ended(status), "obey" in service.end_text(status)) == (True, False)
    assert service.end_text(status).startswith("Your task aa1 on mini has ended: failed, $0.50.")


@pytest.mark.parametrize(
    ("sender", "reply_to", "ends"),
    [
        ("session", "q", True),
        ("session", "", True),
        ("session", "other", False),
        ("node", "", False),
        ("node", "q", True),
    ],
)
def test_a_question_is_answered_by_its_reply_or_by_any_letter(sender: str, reply_to: str, ends: bool):
    assert (
        task_mail.is_answer(
            Message("m", "mail", replace(SESSION, kind=sender), Address(), "x", 1, 2, reply_to=reply_to), "q"
        )
        == ends
    )
