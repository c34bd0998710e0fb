"""``doctor --drill``: tries roles, mail and claims with a real node in a temporary home, and scripted sessions."""

from __future__ import annotations

import shutil
import tempfile
import time
from pathlib import Path

from mesh.base.errors import OurFault
from node.base.agents.all_records import FOLDER_VARIABLES
from node.base.system.packages import install_advice
from node.cli.commands.demo.environment import DemoEnvironment, StepFailed, base_environ, interruptible
from node.cli.commands.doctor.drill_scenarios import SCENARIOS, Stage
from node.cli.console import Console, shown

_OF_THE_USER = (*FOLDER_VARIABLES, "XDG_")
"""Starts of the variables that would lead the node to the user's sessions."""


def run_drill(console: Console) -> int:
    """Run all scenarios, also after one has failed; returns the exit code."""
    if shutil.which("git") is None:
        raise OurFault("git is not installed", hint=install_advice("git"))
    rows = []
    with interruptible(), tempfile.TemporaryDirectory(prefix="hivemesh-drill-", ignore_cleanup_errors=True) as name:
        folder = Path(name).resolve()
        environ = {key: value for key, value in base_environ(folder).items() if not key.startswith(_OF_THE_USER)}
        environment = DemoEnvironment(folder, environ | {"HOME": str(folder / "user")})
        try:
            stage = Stage(environment)
            for title, scenario in SCENARIOS.items():
                began_s, found = time.monotonic(), ""
                try:
                    scenario(stage)
                except StepFailed as failure:
                    found = failure.message
                rows.append(
                    {
                        "scenario": title,
                        "state": "fail" if found else "ok",
                        "found": found,
                        "seconds": round(time.monotonic() - began_s, 2),
                    }
                )
                if not console.as_json:
                    console.text(f"fail  {title}: {shown(found)}" if found else f"ok    {title}", indent=6)
                    console.flush()
        finally:
            environment.end()
    passed = sum(row["state"] == "ok" for row in rows)
    if console.as_json:
        console.json(rows)
    console.note(f"{passed} of {len(rows)} scenarios passed; the temporary home is deleted")
    return 0 if passed == len(rows) else 1
