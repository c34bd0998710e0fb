"""Mail goes to a session on another machine, and its result comes back."""

from __future__ import annotations

from tests.process.coordination.test_mail import fleet, reaches, read, start

__all__ = ["fleet"]  # fixtures
KEY = "ghp_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7bC0eF3hJ6"


def test_mail_goes_to_another_machine_from_the_true_sender_and_its_result_comes_back(fleet):
    laptop, mini = fleet.nodes
    planner, impl = start(fleet, 0, "planner"), start(fleet, 1, "impl")
    forged = {"from": {"role": "person", "session": impl.id}, "sender": impl.id, "hops": 0}
    sent = planner.call("mail.send", to="impl", text=f"review the auth diff with {KEY}", priority="high", **forged)
    assert (sent["from"]["session"], sent["from"]["role"], sent["hops"], sent["redacted"]) == (
        planner.id,
        "planner",
        1,
        True,
    )
    (got,) = read(impl)
    assert (got["message"], got["from"], got["priority"]) == (sent["message"], sent["from"], "high")
    assert got["text"].startswith("review the auth diff with <")
    assert impl.call("mail.read")["messages"] == []
    assert planner.refused("mail.ack", message=sent["message"])["reason"] == "not_yours"
    assert planner.refused("mail.read", role="impl")["reason"] == "agent_caller"
    impl.call("mail.ack", message=sent["message"][:6], result="looks right")
    done = reaches(laptop, sent, "done")
    assert (done["result"], done["by"]["session"]) == ("looks right", impl.id)
    assert done["arrived_at"]
    assert done["done_at"]
    (news,) = read(planner)
    assert (news["kind"], news["text"], news["from"]["role"], news["thread"]) == (
        "result",
        "looks right",
        "impl",
        sent["message"],
    )
    assert KEY.encode() not in laptop.bytes_at_rest() + mini.bytes_at_rest()
