from query.server import refusals
from query.server.refusals import RefusalLog


def test_the_first_refusal_of_each_reason_is_logged_at_once_and_later_ones_together(caplog, monkeypatch):
    now = [100.0]
    monkeypatch.setattr(refusals.time, "monotonic", lambda: now[0])
    log = RefusalLog()
    for _ in range(3):
        log.add("host", "docs.example.test")
    log.add("expired")
    now[0] += refusals.REPEAT_S
    log.add("host", "docs.example.test")
    proxy = (
        "its Host header names docs.example.test; to allow the name of your proxy: "
        "hivemesh share index serve --host-name docs.example.test"
    )
    assert caplog.messages == [
        f"a request was refused: {proxy}",
        "a request was refused: its grant has expired",
        f"3 requests were refused: {proxy}",
    ]
