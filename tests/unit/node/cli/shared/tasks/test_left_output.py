"""The lines about output that a worker lacks the space for."""

from __future__ import annotations

from typing import Any

import pytest

from node.cli.shared.tasks.left_output import output_lines

LEFT = {"paths": [{"path": "ckpt/", "pattern": "ckpt", "files": 2, "bytes": 30}], "more": 0}
TASK: Any = {"task": "t" * 26, "name": "mini", "left": LEFT}


def test_output_that_goes_early_has_a_warning_with_its_time():
    left, warning = output_lines(TASK | {"output_goes_at": "2999-06-15T12:00:00Z"})
    assert ("until 2999-06-1" in left, "--artifact ckpt" in left) == (True, True)
    assert warning.startswith("warning: mini lacks the space to keep this output; fetch it before 2999-06-1")


@pytest.mark.parametrize(
    ("sizes", "starts"), [((10,), ["left on mini", "since delete"]), ((10, 20), ["since delete"])], ids=["some", "all"]
)
def test_deleted_output_is_named_and_only_what_remains_is_offered(sizes: tuple[int, ...], starts: list[str]):
    paths = [{"path": f"ckpt/{size}", "bytes": size} for size in sizes]
    deleted = {"paths": paths, "more": 0, "reason": "space", "at": "2020-06-15T12:00:00Z"}
    lines = output_lines(TASK | {"output_deleted": deleted})
    assert [line[:12] for line in lines] == starts
    assert "ckpt/10" in lines[-1]
