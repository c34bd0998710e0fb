import pytest

from mesh.base.codec import encode
from mesh.base.errors import Usage
from mesh.base.names import GrantId, base32
from query.access.grants import GrantName, GrantRow, Permit, find_grant
from query.access.token import DAY_MS, Budget

DAY = 20_000


def row(**changes) -> GrantRow:
    values = {
        "grant": GrantId(bytes(10)),
        "hash": bytes(32),
        "project": "p",
        "scopes": ("project.query",),
        "label": "l",
        "created_ms": 0,
        "expires_ms": 10 * DAY_MS,
        "serve_at": "http://127.0.0.1:8787",
        "budget": Budget(5, 50, DAY, 7),
        "uses": 9,
        "last_ms": None,
        "revoked_ms": None,
        "revoked_reason": "",
    }
    return GrantRow(**{**values, **changes})


def test_a_new_grant_is_shown_in_exactly_these_fields():
    shown = row().granted_json("hmq_token")
    later = ["parent", "rotated_at", "overlap_ends_at"]
    assert list(shown) == [
        "grant",
        "token",
        "project",
        "scopes",
        "label",
        "expires_at",
        "rate_per_min",
        "per_day",
        "serve_at",
        *later,
    ]
    assert shown["expires_at"] == "1970-01-11T00:00:00.000Z"


def test_a_listed_grant_never_shows_token_or_hash():
    shown = row().as_json(DAY * DAY_MS)
    assert "token" not in shown
    assert "hash" not in shown
    assert shown["used_today"] == 7
    assert row().as_json((DAY + 1) * DAY_MS)["used_today"] == 0


def test_states():
    assert row().state(0) == "active"
    assert row().state(10 * DAY_MS) == "expired"
    assert row(revoked_ms=5).state(10 * DAY_MS) == "revoked"


def test_a_grant_fits_its_record():
    assert len(encode(row().body(b"n" * 16))) < 200


def test_a_permit_shows_what_is_left():
    shown = Permit(GrantId(bytes(10)), Budget(5, 50, DAY, 7)).as_json()
    assert shown == {
        "per_day": 50,
        "used": 7,
        "remaining": 43,
        "rate_per_min": 5,
        "resets_at": "2024-10-05T00:00:00.000Z",
    }


FIRST, SECOND, THIRD = (GrantId(bytes([n]) * 10) for n in (1, 2, 3))


def test_a_grant_is_found_by_its_id_or_by_a_label_that_only_one_active_grant_has():
    known = [
        GrantName(FIRST, "partner", False),
        GrantName(SECOND, "partner", True),
        GrantName(THIRD, "Dan from sales", True),
    ]
    assert find_grant("Partner", known) == SECOND
    assert find_grant("dan from sales", known) == THIRD
    assert find_grant(base32(FIRST)[:6].upper(), known) == FIRST
    assert find_grant("partner", known[:1]) == FIRST
    with pytest.raises(Usage, match=r"several grants .*aiba.* \(partner\)"):
        find_grant("partner", [*known, GrantName(THIRD, "partner", True)])
    with pytest.raises(Usage, match="several grants"):
        find_grant(base32(FIRST)[:4], [*known, GrantName(THIRD, base32(FIRST)[:4], True)])
    for nobody in ("", "abc", "somebody"):
        with pytest.raises(Usage, match="no grant has"):
            find_grant(nobody, [*known, GrantName(THIRD, "", True)])
