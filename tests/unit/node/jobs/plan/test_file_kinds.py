"""The files that count for a step's size."""

import pytest

from node.jobs.plan.plan import StepPlan
from node.jobs.plan.profile import Profile
from node.jobs.plan.size import judge_size, source_entries


@pytest.mark.parametrize(
    ("owns", "source", "size"),
    [
        ("app/config.py requirements.txt setup.py tests.py", "app/config.py", "M"),
        ("app/models.py app/tests.py tests README.md uv.lock", "app/models.py", "S"),
        ("app/setup.py Dockerfile deploy/a.yml requirements/dev.txt", "app/setup.py", "M"),
        ("app/a.py other/**", "app/a.py other/**", "L"),
    ],
)
def test_only_source_makes_a_step_too_large(owns, source, size):
    step, profile = StepPlan("a", "Do it.", owns=tuple(owns.split())), Profile(source=("app/**",))
    assert (source_entries(step, profile), judge_size(step, profile)) == (source.split(), size)
