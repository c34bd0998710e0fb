"""``backup``."""

from __future__ import annotations

import argparse


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
