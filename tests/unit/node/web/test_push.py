"""The untrusted inputs of Web Push, and the size of its messages. Nothing here opens a connection."""

import pytest

from mesh.base.errors import Usage
from node.base.config.gate_rules import parse_rule_untrusted
from node.inbox.notices.triggers import Notice, Trigger
from node.web.push.message import PADDED_BYTES, Message, message_of
from node.web.push.send import reply_untrusted, subscription_untrusted
from tests.support.fakes.push_service import KEYS


@pytest.mark.parametrize(
    "wrong",
    [
        {"endpoint": "http://push.example.test/a"},
        {"endpoint": "https://push.example.test:22/a"},
        {"endpoint": "https://push.example.test@other.test/a"},
        {"endpoint": "https://push.example.test/a\r\nTTL: 0"},
        {"endpoint": "https://192.0.2.1/a"},
        {"endpoint": "https://printer/a"},
        {"p256dh": "B" + "A" * 86},
        {"auth": "äö"},
    ],
)
def test_a_malformed_subscription_is_refused(wrong):
    sound = {"endpoint": "https://Push.example.test/w/?token=a%2b:b", **KEYS}
    assert subscription_untrusted(**sound).host == "push.example.test"
    with pytest.raises(Usage):
        subscription_untrusted(**sound | wrong)


@pytest.mark.parametrize(
    ("value", "pause_s"), [(b"120", 120), (b"Fri, 15 Jan 2027 08:01:00 GMT", 60), (b"soon", 0), (b"9" * 40, 86_400)]
)
def test_retry_after_is_seconds_or_a_date(value, pause_s):
    assert reply_untrusted(429, value, b"", 1.8e9) == (429, pause_s, "")


@pytest.mark.parametrize("char", ["", '"', "😀", "\ud800"])
def test_all_messages_have_one_size(char):
    assert len(Message(char * 5000, char * 5000, "v" * 250).encode()) == PADDED_BYTES


@pytest.mark.parametrize(
    ("body", "reason"),
    [(b'{"reason":"BadJwtToken"}', '{"reason":"BadJwtToken"}'), (b"no \x1b/push/" + b"secret" * 9, "no /push/…")],
)
def test_the_reason_of_a_refusal_is_kept_without_the_address(body, reason):
    assert reply_untrusted(403, b"0", body, 0).reason == reason


def test_a_notification_begins_with_the_command():
    item = {"id": "a", "kind": "permission", "form": "command", "project": "shop", "agent": "claude", "name": "mini"}
    item |= {"what": "claude wants to use Bash", "command": "make deploy", "covers": None}
    trigger = Trigger(parse_rule_untrusted("when inbox=any then=notify"))
    message = message_of(Notice(trigger, {"items": [item]}))
    assert (message.title, message.text) == ("shop on mini", "make deploy · claude wants to use Bash")
    assert (message.closing().tag, message.closing().closes) == (message.view, True)


@pytest.mark.parametrize(("host", "takes"), [("web.push.apple.com", False), ("push.example.test", True)])
def test_safari_gets_no_push_that_shows_nothing(host, takes):
    assert subscription_untrusted(f"https://{host}/a", **KEYS).takes_silent_pushes == takes
