"""The GPU's mounts in a real sandbox, with ``/dev/zero`` as a stand-in for each device."""

from __future__ import annotations

import shutil
import subprocess
import sys

import pytest

from tests.process.nodes import ROOT

DEVICES = ("/dev/nvidia0", "/dev/nvidiactl", "/dev/nvidia-caps/cap1", "/dev/kfd", "/dev/dxg", "/dev/dri/renderD128")
SCREEN = "/dev/dri/card0"
IN_A_MACHINE_WITH_THEM = f"""
import pathlib, sys, trio
from node.base.messages.access import Access
from tests.integration.node.base.git.test_repository import make
from tests.integration.node.tasks.worker.test_setup_cache import pair

LOOK = '''for one in {" ".join((*DEVICES, SCREEN))}; do (head -c 1 $one >$one) 2>&- && echo $one; done
[ -d /sys/class ] && ! [ -w /sys/class ] && echo /sys'''

async def main(folder):
    shop = make(folder / "shop", {{"a": "a"}})
    async with pair(folder, terminals="mine") as two:
        for gpu in (False, True):
            task, output = await two.run(shop, "sh", "-c", LOOK, access=Access(gpu=gpu))
            print(task.detail or output.split())

trio.run(main, pathlib.Path(sys.argv[1]))
"""


@pytest.mark.skipif(not shutil.which("bwrap"), reason="needs bubblewrap")
def test_a_task_can_use_the_devices_only_with_the_flag_and_never_the_screen(tmp_path):
    stand_ins = [word for path in (*DEVICES, SCREEN) for word in ("--dev-bind", "/dev/zero", path)]
    machine = ["bwrap", "--bind", "/", "/", "--dev", "/dev", *stand_ins]
    done = subprocess.run(
        [*machine, sys.executable, "-c", IN_A_MACHINE_WITH_THEM, tmp_path], cwd=ROOT, capture_output=True, text=True
    )
    assert done.stdout.splitlines() == ["[]", str([*DEVICES, "/sys"])], done.stderr
