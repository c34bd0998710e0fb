"""The process of a light session: run by an agent's name, it starts commands as its children when a test tells it to.

Each line of its input is an order with a ``number``, and each line of its output the result of one. Orders run at the
same time.
"""

import json
import os
import signal
import socket
import subprocess
import sys
import threading

PIPE = subprocess.PIPE
kept = []
printing = threading.Lock()


def run(argv, stdin, environ, cwd, until=None):
    """Run a command; with ``until``, its input stays open until it has printed a line with that text."""
    with subprocess.Popen(
        argv, env=os.environ | environ, cwd=cwd, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True
    ) as child:
        if until is None:
            out, err = child.communicate(stdin)
            return [child.returncode, out, err]
        print(stdin, file=child.stdin, flush=True)
        out = next((line for line in child.stdout if until in line.replace(" ", "")), "")
        return [0, out, child.communicate()[1]]


def call(address, request):
    with socket.socket(socket.AF_UNIX) as link:
        link.connect(address)
        link.sendall(json.dumps(request).encode() + b"\n")
        with link.makefile("rb") as lines:
            return next(found for found in map(json.loads, lines) if "event" not in found)


def keep_open(path, flags=os.O_RDONLY):
    kept.append(os.open(path, flags))


def serve(order):
    try:
        reply = {"result": {"run": run, "call": call, "keep_open": keep_open}[order["do"]](*order["args"])}
    except (OSError, StopIteration) as error:
        reply = {"fault": repr(error)}
    with printing:
        print(json.dumps({"number": order["number"], **reply}), flush=True)


if __name__ == "__main__":
    for line in sys.stdin:
        threading.Thread(target=serve, args=(json.loads(line),), daemon=True).start()
    os.killpg(0, signal.SIGKILL)  # The test has gone; it started this process as the leader of a group.
