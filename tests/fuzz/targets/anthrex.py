"""The targets of anthrex's files: settings, profiles, lessons and edits of a plan."""

from __future__ import annotations

from node.cli.commands.self.imports.anthrex_files import (
    models_of,
    profile_of,
    read_keys_untrusted,
    read_lessons_untrusted,
    settings_of,
)
from node.jobs.plan.edits import apply_edits_untrusted
from tests.fuzz.target import Target
from tests.support.fakes.anthrex_files import CONFIG, EDITS, LESSONS, PROFILE


def _keys(data: bytes) -> None:
    keys = read_keys_untrusted(data)
    assert all(one.key or one.why_not for one in (*settings_of(keys), *models_of(keys), *profile_of(keys)))


ANTHREX_TARGETS: dict[str, Target] = {
    "node.cli.commands.self.imports.anthrex_files.read_keys_untrusted": Target(
        _keys, (CONFIG.encode(), PROFILE.encode())
    ),
    "node.cli.commands.self.imports.anthrex_files.read_lessons_untrusted": Target(
        read_lessons_untrusted, (LESSONS.encode(),)
    ),
    "node.jobs.plan.edits.apply_edits_untrusted": Target(
        lambda data: apply_edits_untrusted(data, "edits.toml", {"task": [{"name": "one"}]}), (EDITS.encode(),)
    ),
}
