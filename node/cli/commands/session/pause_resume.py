"""``session pause|resume``: a hold on one session, as by ``fleet hold --session``."""

from node.cli.commands.fleet.hold import register

__all__ = ["register"]
