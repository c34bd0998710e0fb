"""`hivemesh demo` from its first step to its last."""

from __future__ import annotations

import json
import re
from pathlib import Path

from tests.process.cli.test_demo import assert_clean, begin

DEMO_S = 60


def test_all_seven_steps_pass_in_a_hostile_environment(tmp_path: Path) -> None:
    """A home of somebody else's in the environment, git told to look elsewhere, no HOME: none of it matters, or is
    touched.
    """
    other = tmp_path / "other-home"
    other.mkdir()
    nowhere = str(tmp_path / "nowhere")
    hostile = {
        "HIVEMESH_HOME": str(other),
        "HIVEMESH_INVITE": "hmi_x",
        "GIT_DIR": nowhere,
        "GIT_WORK_TREE": nowhere,
        "GIT_INDEX_FILE": nowhere,
        "http_proxy": "http://127.0.0.1:1",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    demo = begin(tmp_path, "--json", "demo", **hostile)
    out, err = demo.communicate(timeout=2 * DEMO_S)
    assert demo.returncode == 0, err
    found = json.loads(out)
    assert [row["step"] for row in found["steps"]] == list(range(1, 8))
    for row in found["steps"]:
        assert f"[{row['step']}/7] {row['title']}" in err
    titles = " ".join(row["title"].lower() for row in found["steps"])
    for word in ("pair", "fleet", "run the tests", "uncommitted", "learned", "outsider", "revoke"):
        assert word in titles
    for text in (
        "packaged sample",
        "a script plays Claude Code",
        "origin main`, and HiveMesh denies it",
        "a receipt adds up.",
        "needs_you studio",
        "ended     studio",
        "hivemesh allow",
    ):
        assert text in err
    assert "unknown " not in err.partition("[4/7]")[0]
    assert "Note(" not in err
    lessons = re.findall(r"You (?:allowed|denied) `(.+)` (?:once|\d+ times)\.", err)
    assert len(lessons) == len(set(lessons)) > 0
    assert list(other.iterdir()) == []
    assert not Path(nowhere).exists()
    assert "hmg_" not in out + err, "the token is shown to nobody"
    assert_clean(tmp_path)
