"""Scripts get the same exit codes, JSON and effects from the checkout as from each released version."""

from __future__ import annotations

from fnmatch import fnmatch
from functools import cache

import pytest

from tests import effort
from tests.process.nodes import ROOT
from tests.process.terminals import needs_tmux, open_terminal_network
from tests.released.comparison import lost
from tests.released.installation import RELEASED, V0_2_0, Installation, chosen, version_of
from tests.released.script_uses import USES, Script

pytestmark = needs_tmux

BROKEN_IN_0_3_0 = {
    "/first-run/terminal/*": "it stopped a script with the question about a clone's setup",
    "/forget/terminal/*": "it stopped a script with a question",
    "/clear-imported/terminal/*": "it stopped a script with a question",
    "/discard/terminal/*": "it stopped a script with a question",
    "/grant/*/effect*": "it let outsiders read whole documents",
    "/grant/pipes/grant/json/scopes": "it let outsiders read whole documents",
    "/worktree/*": "it took a remote's branch, or refused",
    "/answer/*/effect": "it took a number for a choice",
    "/former-name/*": "it knew the project only by its new name",
}
EXCEPTIONS = {
    "0.1.0": {"/grant/pipes/index/json/skipped/format": "text files are indexed now, so none is counted as skipped"},
    "0.2.0": {"/wait-agent/*/name/exit": "since 0.3.0 the name of an agent's terminal means its session"},
    "0.3.0": BROKEN_IN_0_3_0,
}
"""By version, where the checkout differs, each with its reason; see docs/reference/changes-for-scripts.md."""


@pytest.fixture(scope="module")
def results_of(tmp_path_factory):
    """Give a function that runs the uses on two machines of a wheel, or with None of the checkout."""

    @cache
    def run(wheel):
        folder, packages = tmp_path_factory.mktemp("scripts"), ROOT
        newer = [version_of(one) for one in RELEASED[RELEASED.index(wheel) + 1 :]] if wheel else []
        uses = {name: use for since, some in USES.items() if since not in newer for name, use in some.items()}
        with open_terminal_network(folder) as network:
            laptop, mini = network.node("laptop"), network.node("mini")
            if wheel:
                installed = Installation(folder / "installed", wheel)
                packages = installed.packages / "hivemesh/packages"
                installed.given_to(laptop)
                installed.given_to(mini)
            (agent := folder / "bin/claude").parent.mkdir()
            agent.write_text("#!/bin/sh\ntest -t 0 && exec cat\n")
            agent.chmod(0o755)
            laptop.environ |= {"PATH": f"{agent.parent}:{laptop.environ['PATH']}", "SHELL": "/bin/sh"}
            network.pair(laptop.up("--runs", "mine"), mini.up("--runs", "mine"))
            results = {name: {} for name in uses}
            for name, use in uses.items():
                for way in ("pipes", "terminal"):
                    script = Script(laptop, packages, f"{name}-{way}", way == "terminal")
                    results[name][way] = {"effect": use(script), **script.seen}
            return results

    return run


def compare(before, now, patterns):
    """Return the differences that no pattern covers, and the patterns that cover none."""
    found = {one.partition(":")[0]: one for one in lost(before, now)}
    unexplained = [one for place, one in found.items() if not any(fnmatch(place, pattern) for pattern in patterns)]
    return unexplained, [pattern for pattern in patterns if not any(fnmatch(place, pattern) for place in found)]


@pytest.mark.parametrize("wheel", chosen(*RELEASED), ids=version_of)
def test_the_checkout_serves_the_scripts_of(wheel, results_of):
    unexplained, needless = compare(results_of(wheel), results_of(None), EXCEPTIONS.get(version_of(wheel), {}))
    assert not unexplained, "\n".join(unexplained)
    assert not needless


if effort.has_all_releases:

    def test_the_comparison_finds_what_0_3_0_broke(results_of):
        _, missed = compare(results_of(V0_2_0), results_of(RELEASED[2]), BROKEN_IN_0_3_0)
        assert not missed
