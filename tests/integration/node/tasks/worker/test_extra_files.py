"""The guards around the files of ``--with``."""

from dataclasses import replace

import pytest

from mesh.base.errors import Refused
from node.base.messages.extra_files import ExtraFiles
from node.base.operations.caller import CallingAgent, ProcessKey
from node.tasks.requester.files import choose_files
from node.tasks.state.approval_request import waiting_body
from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_setup_cache import pair


@pytest.mark.parametrize("path", [b"..", b"../", b"../..", b"../.", b"/etc", b"a/../b", b"a\0"])
def test_an_offer_names_only_plain_paths_in_or_beside_the_tree(path):
    assert not ExtraFiles((path,), bytes(16)).is_valid


async def test_only_a_person_sends_them_and_only_as_the_offer_says(tmp_path, monkeypatch):
    shop = make(tmp_path / "shop", {".gitignore": ".env"})
    (shop / ".env").write_text("1")
    prepare = choose_files.prepare_extra_files

    async def misname(*args, **options):
        extra, *rest = await prepare(*args, **options)
        return replace(extra, paths=(b"data",)), *rest

    async with pair(tmp_path) as two:
        task, _ = await two.run(shop, "cat", ".env", with_paths=(".env",))
        assert task.state == "done"
        assert ".env" in waiting_body(task, b"", requester=None, worker="mini", sandbox="none", since_ms=0).what
        with pytest.raises(Refused, match="only a person"):
            await two.asks.retry(task.key, calling_agent=CallingAgent(ProcessKey(1, 1)))
        monkeypatch.setattr(choose_files, "prepare_extra_files", misname)
        task, _ = await two.run(shop, "true", with_paths=(".env",))
        assert task.reason == "bad_tree"
