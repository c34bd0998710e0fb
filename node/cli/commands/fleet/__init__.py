"""``fleet``: lists sessions, reports and holds work. ``fleet tui`` is in ``node.cli.tui``."""
