"""A socket that listens in a sandbox's network and is held outside."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import time

import pytest

from node.tasks.executor.netns import listen_in_sandbox, read_sandbox_pid

PORT = 907


def read_pid(data: bytes) -> int:
    reading, writing = os.pipe()
    os.write(writing, data)
    os.close(writing)
    try:
        return read_sandbox_pid(reading)
    finally:
        os.close(reading)


def test_the_first_process_is_read_from_the_output_of_bwrap():
    assert read_pid(b'{\n    "child-pid": 4711,\n    "net-namespace": 1\n}\n') == 4711
    assert read_pid(b'{\n    "child-pid": 4711\n}\n') == 4711
    with pytest.raises(OSError, match="without a sandbox"):
        read_pid(b"")


@pytest.mark.skipif(sys.platform != "linux", reason="networks are entered on Linux only")
@pytest.mark.parametrize(
    "setup", ["true", "ip address add 127.0.0.2/32 dev lo", "ip link set lo up"], ids=["before", "during", "after"]
)
def test_the_socket_listens_inside_the_sandbox_only_however_far_its_loopback_is_set_up(setup):
    network = subprocess.Popen(
        ["unshare", "-rn", "sh", "-c", f"{setup} && echo up && exec sleep 60"], stdout=subprocess.PIPE
    )
    enter = ["nsenter", "-t", str(network.pid), "-U", "-n", "--preserve-credentials"]
    assert network.stdout is not None
    try:
        assert network.stdout.readline() == b"up\n"
        with socket.socket(fileno=listen_in_sandbox(network.pid, PORT)) as listener:
            assert listener.getsockname() == ("127.0.0.1", PORT)
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(("127.0.0.1", PORT), timeout=5)
            inside = (
                f"import socket; s = socket.create_connection(('127.0.0.1', {PORT}), timeout=5); "
                "s.sendall(b'from inside')"
            )
            subprocess.run([*enter, "ip", "link", "set", "lo", "up"], check=True)
            caller = subprocess.Popen([*enter, sys.executable, "-c", inside])
            listener.settimeout(10)
            peer, _ = listener.accept()
            with peer:
                assert peer.recv(100) == b"from inside"
            assert caller.wait(10) == 0
    finally:
        network.kill()
        network.wait()
        network.stdout.close()


def test_an_ended_sandbox_is_reported():
    gone = subprocess.Popen(["true"])
    gone.wait()
    deadline_s = time.monotonic() + 10
    while os.path.exists(f"/proc/{gone.pid}") and time.monotonic() < deadline_s:
        time.sleep(0.01)
    with pytest.raises(OSError, match=r"No such"):
        listen_in_sandbox(gone.pid, PORT)
