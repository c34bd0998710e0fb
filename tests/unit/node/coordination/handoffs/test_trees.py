"""The tree that a handoff takes along."""

from __future__ import annotations

import json
from types import SimpleNamespace

from node.coordination.handoffs import service
from node.coordination.handoffs.attachment import attachment_untrusted
from node.coordination.handoffs.trees import Trees
from node.coordination.mail.message import Draft
from tests.support.fakes.desk import call, open_desk
from tests.support.fakes.trees import make_repository, write


async def test_a_file_that_agents_may_not_read_is_left_out_and_named(tmp_path, monkeypatch):
    denials = json.dumps({"permissions": {"deny": ["Read(./diary.txt)"]}})
    shop = make_repository(tmp_path / "shop", {".claude/settings.json": denials})
    write(shop, {"diary.txt": "dear", "half.txt": "half done"})
    monkeypatch.setattr(service, "folder_of", lambda *_: str(shop))
    async with open_desk(tmp_path) as desk:
        handoffs, notes = service.Handoffs(None, None, None, Trees(desk.context), None), []
        args = {"call": call("mail.send"), "notes": notes}
        draft = await handoffs._before_send(SimpleNamespace(), Draft(None, "go on", service.KIND), args)
    assert list(attachment_untrusted(draft.data).changed) == ["half.txt"]
    assert notes == ["not sent, since the agent may not read it: diary.txt"]
