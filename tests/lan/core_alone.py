"""The command line, with a node that has only the features of the core."""

from __future__ import annotations

import sys

from node import app
from node.base.features import Feature
from node.cli.entry import main
from node.tasks.feature import TASKS
from tests.support.fakes.limits import without_limits

if __name__ == "__main__":
    # No task starts until somebody has said what limits it.
    no_limits = Feature("no limits", lambda node, _: without_limits(node.get(TASKS).context.brakes))
    app.FEATURES = (*app.CORE, no_limits)
    sys.exit(main())
