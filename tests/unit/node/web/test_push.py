"""The untrusted inputs of Web Push, and the size of its messages. Nothing here opens a connection."""

import pytest

from mesh.base.errors import Usage
from node.web.push.message import PADDED_BYTES, Message
from node.web.push.send import reply_untrusted
from node.web.push.subscription import subscription_untrusted
from tests.fakes.push_service import KEYS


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
    assert reply_untrusted(b"HTTP/1.1 429 Wait\r\nretry-after: %s\r\n\r\n" % value, 1.8e9) == (429, pause_s)


@pytest.mark.parametrize("char", ["", '"', "😀", "\ud800"])
def test_all_messages_have_one_size(char):
    assert len(Message(char * 5000, char * 5000, "v" * 250).encode()) == PADDED_BYTES
