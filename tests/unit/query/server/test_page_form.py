from urllib.parse import urlencode

import pytest

from query.server.page_form import TICKET_LIFE_S, FormReader, Submission


def test_a_ticket_ends_on_time_and_with_its_process_and_use_does_not_extend_it():
    reader = FormReader()
    ticket = reader.read_untrusted(b"token=secret", 100).ticket
    body = urlencode({"ticket": ticket, "question": "why", "go": "do=ask&cursor=c"}).encode()
    assert reader.read_untrusted(body, 99 + TICKET_LIFE_S) == Submission(
        "secret", ticket, "ask", {"question": "why", "cursor": "c"}, "why"
    )
    assert reader.read_untrusted(body, 100 + TICKET_LIFE_S) == FormReader().read_untrusted(body, 100) == Submission()


@pytest.mark.parametrize(
    "body",
    [b"token=a&token=b", b"token=%ff", b"ticket=%C3%A9", b"ticket=A", b"token=a&go=do%3Dgrant", b"token=a" + b"&" * 99],
)
def test_a_malformed_form_has_no_token(body):
    assert FormReader().read_untrusted(body, 0) == Submission()
