"""``demo``: shows the product in a minute, with three nodes on this machine."""

from __future__ import annotations

import argparse
import shutil
import tempfile
import time
from functools import partial
from pathlib import Path

from mesh.base.errors import OurFault
from node.base.system.packages import install_advice
from node.cli.console import Console


def register(parser: argparse.ArgumentParser) -> None:
    """Declare ``demo``, which has no arguments."""
    parser.set_defaults(act=_demo)


def _demo(arguments: argparse.Namespace, console: Console) -> int:
    from node.cli.commands.demo.environment import DemoEnvironment, base_environ, interruptible
    from node.cli.commands.demo.steps import Demo

    if shutil.which("git") is None:
        raise OurFault("git is not installed", hint=install_advice("git"))
    say = console.note if console.as_json else partial(_say, console)
    say("This demo runs three copies of HiveMesh here, which stand for three machines.")
    say("They use a temporary folder, so your own setup does not change.")
    began_s = time.monotonic()
    with interruptible(), tempfile.TemporaryDirectory(prefix="hivemesh-demo-", ignore_cleanup_errors=True) as folder:
        environment = DemoEnvironment(Path(folder), base_environ(Path(folder)))
        try:
            rows = Demo(environment, say).run()
        finally:
            environment.end()
    seconds = time.monotonic() - began_s
    if console.as_json:
        console.json({"steps": rows, "seconds": round(seconds, 2)})
    say(f"\nAll {len(rows)} steps passed in {seconds:.0f} s, and the temporary folder is deleted.")
    say(console.advice("Next: type hivemesh on two machines, and press A on both to pair them."))
    return 0


def _say(console: Console, text: str) -> None:
    console.line(text)
    console.flush()
