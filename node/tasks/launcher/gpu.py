"""Finds this machine's GPU, and lists the mounts that show it in a sandbox."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from glob import glob

from node.tasks.launcher.mounts import Bind

_COMPUTING = ("/dev/nvidiactl", "/dev/kfd", "/dev/dxg")
_DEVICES = ("/dev/nvidia*", "/dev/kfd", "/dev/dxg", "/dev/dri/renderD*")
"""NVIDIA, AMD, WSL and the render nodes. ``/dev/dri/card*`` is left out, since it also controls the screen."""
_READ_BY_DRIVERS = ("/sys", "/etc/OpenCL", "/etc/vulkan", "/opt/amdgpu", "/opt/cuda", "/opt/rocm*")


def has_gpu(devices: Sequence[str] = _COMPUTING, machine: str = "") -> bool:
    """Check whether this machine has a GPU for computing: its driver's device, or any Mac with an Apple chip."""
    return (
        any(os.path.exists(device) for device in devices)
        or (machine or f"{sys.platform} {os.uname().machine}") == "darwin arm64"
    )


def gpu_binds() -> tuple[Bind, ...]:
    """List the GPU's devices, and read-only the files of their drivers; nothing on a machine without such a device."""
    devices = [Bind(path, is_device=True) for pattern in _DEVICES for path in glob(pattern)]
    if not devices:
        return ()
    return (*devices, *(Bind(path, optional=True) for pattern in _READ_BY_DRIVERS for path in glob(pattern)))
