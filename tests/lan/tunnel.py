"""One end of a tunnel as VPN programs make it: a tun interface, whose packets travel by UDP. Arguments: NAME
ADDRESS/BITS PEER.
"""

from __future__ import annotations

import fcntl
import os
import select
import socket
import struct
import subprocess
import sys
from contextlib import suppress

TUNSETIFF, TUN_WITHOUT_HEADER, PORT = 0x400454CA, 0x1001, 51_820


def main(name: str, address: str, peer: str) -> None:
    """Pass packets on until the process is ended, which removes the interface."""
    tun, udp = os.open("/dev/net/tun", os.O_RDWR), socket.socket(type=socket.SOCK_DGRAM)
    udp.bind(("", PORT))
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", name.encode(), TUN_WITHOUT_HEADER))
    subprocess.run(["ip", "addr", "add", address, "dev", name], check=True)
    subprocess.run(["ip", "link", "set", name, "mtu", "1280", "up"], check=True)
    print("ready", flush=True)
    while True:
        for ready in select.select([tun, udp], [], [])[0]:
            with suppress(OSError):
                if ready is udp:
                    os.write(tun, udp.recv(2_048))
                else:
                    udp.sendto(os.read(tun, 2_048), (peer, PORT))


if __name__ == "__main__":
    main(*sys.argv[1:])
