"""The store of tokens and codes."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from mesh.base.clock import read_clock
from mesh.base.errors import OurFault, Refused, Usage
from node.web.phone_access.devices import DEVICE_LIFE_S, expiry_warning
from node.web.tokens import HANDOVER_S, HANDOVERS_MAX, TOKENS_MAX, Ticket, TokenStore

DEVICE = Ticket("device", "phone")


class Home:
    def __init__(self, folder: Path) -> None:
        self.folder, self.now, self.restored = folder / "tokens", read_clock(), False

    def start(self) -> TokenStore:
        return TokenStore(self.folder, lambda: self.now, lambda: self.restored, lambda *_, **__: None)

    def wait(self, seconds: float) -> None:
        self.now = replace(self.now, wall_ms=self.now.wall_ms + int(1000 * seconds))


@pytest.fixture
def home(tmp_path: Path) -> Home:
    return Home(tmp_path)


async def test_all_tokens_but_a_pages_outlast_a_restart_until_they_expire(home: Home):
    store = home.start()
    secrets = [
        (await store.mint(ticket))[0] for ticket in (Ticket("page", "p"), DEVICE, Ticket("watch", "w", 60, "session"))
    ]
    assert [token and token.kind for token in map(home.start().find_untrusted, secrets)] == [None, "device", "watch"]
    home.wait(60)
    assert [token.kind for token in store.listed()] == ["page", "device"]


async def test_the_right_to_write_outlasts_a_restart_in_a_file_that_older_versions_read(home: Home):
    store = home.start()
    (plain, device), (writer, other) = (
        await store.mint(DEVICE),
        await store.mint(replace(DEVICE, consents=frozenset({"say"}))),
    )
    assert ["say" in home.start().find_untrusted(secret).rights for secret in (plain, writer)] == [False, True]
    await store.set_consents(device, {"say": True})
    await store.set_consents(other, {"say": False})
    assert ["say" in home.start().find_untrusted(secret).rights for secret in (plain, writer)] == [True, False]
    assert {len(row) for row in json.loads((home.folder / "tokens.json").read_text())["tokens"]} == {7}
    await store.revoke(device.id)
    await store.set_consents(device, {"say": True})
    assert home.start().find_untrusted(plain) is None


def test_a_code_counts_once_and_for_a_short_time(home: Home):
    store = home.start()
    first, late = store.new_code(DEVICE, 30), store.new_code(DEVICE, 30)
    assert (store.find_untrusted(first), store.take_code_untrusted(first), store.take_code_untrusted(first)) == (
        None,
        DEVICE,
        None,
    )
    home.wait(30)
    assert store.take_code_untrusted(late) is None


async def test_codes_for_an_installed_page_are_few_and_short_lived(home: Home):
    store = home.start()
    secret, device = await store.mint(DEVICE)
    oldest, *others = (store.new_handover(device, secret) for _ in range(HANDOVERS_MAX + 1))
    assert (store.take_code_untrusted(oldest), store.take_code_untrusted(others[0]).secret) == (None, secret)
    late = store.new_handover(device, secret)
    home.wait(HANDOVER_S)
    assert store.take_code_untrusted(late) is None


@pytest.mark.parametrize(("days", "said"), [(82.9, None), (83.5, "in 6 days"), (89.9, "within a day")])
async def test_the_end_of_a_login_is_announced_a_week_before(home: Home, days: float, said: str | None):
    _, device = await home.start().mint(replace(DEVICE, life_s=DEVICE_LIFE_S))
    home.wait(days * 86_400)
    warning = expiry_warning(device, home.now.wall_ms)
    assert said in warning if said else warning is None


@pytest.mark.parametrize("names", ["*", "tokens.json"])
async def test_a_revoked_token_does_not_come_back_with_copied_files(home: Home, tmp_path: Path, names: str):
    store = home.start()
    secret, token = await store.mint(DEVICE)
    shutil.copytree(home.folder, tmp_path / "copy")
    await store.revoke(token.id)
    for path in (tmp_path / "copy").glob(names):
        shutil.copy2(path, home.folder)
    assert home.start().find_untrusted(secret) is None


async def test_a_restored_home_takes_no_stored_token_and_voids_them_when_it_resumes(home: Home):
    store = home.start()
    secret, _ = await store.mint(DEVICE)
    home.restored = True
    page, _ = await store.mint(Ticket("page", "p"))
    assert store.find_untrusted(secret) is None
    with pytest.raises(Refused, match="restored"):
        await store.mint(DEVICE)
    await store.void_stored()
    home.restored = False
    assert (store.find_untrusted(secret), home.start().listed(), bool(store.find_untrusted(page))) == (None, [], True)


async def test_a_further_page_replaces_the_oldest(home: Home):
    store = home.start()
    secrets = [(await store.mint(Ticket("page", "p")))[0] for _ in range(TOKENS_MAX + 1)]
    assert [bool(store.find_untrusted(secret)) for secret in secrets] == [False] + [True] * TOKENS_MAX


async def test_a_token_that_cannot_be_stored_is_not_made(home: Home):
    home.folder.touch()
    store = home.start()
    with pytest.raises(OurFault):
        await store.mint(DEVICE)
    with pytest.raises(Usage):
        await store.mint(Ticket("read", "line\nend"))
    assert store.listed() == []


async def test_a_replaced_token_and_the_other_codes_of_a_handover_are_void(home: Home):
    store = home.start()
    secret, old = await store.mint(DEVICE)
    first, second = store.new_handover(old, secret), store.new_handover(old, secret)
    assert store.take_code_untrusted(first)
    assert store.take_code_untrusted(second) is None
    _, new = await store.mint(replace(DEVICE, replaces=old.id))
    assert (store.is_valid(old), home.start().listed()) == (False, [new])
