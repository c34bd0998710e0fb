"""An old copy of a database may be the last whole one."""

from pathlib import Path

import pytest

from node.base.home.paths import find_home
from node.machines.upkeep import databases


async def test_old_copies_stay_while_a_database_is_damaged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(databases, "COPY_KEPT_S", -60)
    copy, mark = tmp_path / "tasks.db.version-1", databases.suspect_mark(tmp_path / "tasks.db")
    for path in (copy, mark, tmp_path / "tasks.db"):
        path.touch()
    upkeep = databases.Upkeep(find_home(str(tmp_path), {}), [])
    await upkeep.look(check=False)
    assert copy.exists()
    mark.unlink()
    await upkeep.look(check=False)
    assert not copy.exists()
