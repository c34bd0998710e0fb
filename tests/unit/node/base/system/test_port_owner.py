"""Tests of finding the process that listens on a port."""

from __future__ import annotations

import os
import socket
import sys

import pytest

from node.base.system.port_owner import port_holder, port_taken
from tests.support.fakes.ports import free_port

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux shows the sockets of a process as files")


@pytest.mark.parametrize(("family", "host"), [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")])
def test_the_process_that_listens_is_named(family, host):
    with socket.socket(family, socket.SOCK_STREAM) as listening:
        listening.bind((host, free_port()))  # A port that the system chooses may be in use in the other family.
        listening.listen()
        port = listening.getsockname()[1]
        holder = port_holder(port)
        assert holder is not None
        assert holder.pid == os.getpid()
        error = port_taken(host, port)
        assert f"pid {os.getpid()}" in error.message
        assert str(port) in error.message
    with socket.socket(family, socket.SOCK_STREAM) as silent:
        silent.bind((host, free_port()))  # Nobody else can listen on this port, and this socket does not.
        assert port_holder(silent.getsockname()[1]) is None
        assert "another program" in port_taken("", silent.getsockname()[1]).message


def test_nothing_is_known_without_a_process_file_system(tmp_path):
    assert port_holder(1, proc=str(tmp_path)) is None
