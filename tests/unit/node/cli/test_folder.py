"""The folder in which a command runs."""

import pytest

from mesh.base.errors import Usage
from node.cli.folder import current_folder


def test_a_deleted_folder_is_a_usage_error(tmp_path, monkeypatch):
    (folder := tmp_path / "gone").mkdir()
    monkeypatch.chdir(folder)
    assert current_folder() == str(folder.resolve())
    folder.rmdir()
    with pytest.raises(Usage, match="no longer exists"):
        current_folder()
