"""The search for calls to erase, on the corpora of commands."""

from pathlib import Path

import pytest

from hive.shell.pattern import pattern_of, taught_patterns
from hive.unit import PERMISSION, Topic
from node.learning.review.erase import may_teach, required_words


@pytest.mark.parametrize("name", ["everyday_commands.txt", "force_pushes.txt"])
@pytest.mark.parametrize("denied", [False, True])
def test_no_call_is_skipped_that_teaches_the_lesson(name, denied):
    for line in (Path(__file__).parents[4] / "support/vectors" / name).read_text().splitlines():
        for pattern in filter(
            None, [pattern_of("Bash", line, denied=denied), *taught_patterns("Bash", line, denied=denied)]
        ):
            assert may_teach(line, [required_words(Topic("global", PERMISSION, "Bash", pattern))]), (line, pattern)
