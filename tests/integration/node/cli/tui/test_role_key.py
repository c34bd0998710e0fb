"""Tests of the key that sets a role."""

from __future__ import annotations

from node.cli.tui.keys import TABLES
from tests.support.fakes.fleet_screen import app_of, by_menu, on_asyncio, press, row, shows, state_of, until


@on_asyncio
async def test_ctrl_r_sets_and_frees_the_role_of_the_chosen_session():
    one = row("api", role="old", actions=[{"do": "role", "label": "Set the role", "needs": "text", "refused": None}])
    app = app_of(state_of(one))
    app.key_table = TABLES["claudectl"]
    app.client.answers["mail.role.bind"] = {"role": "impl", "taken_from": [{"session": "0123456789", "name": "mini"}]}
    async with app.run_test(size=(80, 24)):
        await press(app, "ctrl+r", "ctrl+w", *"impl", "enter")
        await shows(app, "api on laptop is impl; before it was 01234567 on mini")
        await press(app, *by_menu("set role"), "ctrl+w", "enter")
        assert await until("it is freed", lambda: app.client.asked("mail.role.free")) == [
            {"role": "old", "session": "session-api"}
        ]
        assert app.client.asked("mail.role.bind") == [{"role": "impl", "session": "session-api"}]
