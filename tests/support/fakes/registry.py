"""A package mirror on the loopback for the real pip and npm, with one package ``dep`` in two versions."""

from __future__ import annotations

import base64
import hashlib
import io
import json
import tarfile
import threading
import zipfile
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

VERSIONS = ("1.0.0", "2.0.0")


def make_wheel(version: str) -> bytes:
    data, about = io.BytesIO(), f"dep-{version}.dist-info"
    with zipfile.ZipFile(data, "w") as wheel:
        wheel.writestr("dep.py", f"def main():\n    print('dep {version}')\n")
        wheel.writestr(f"{about}/METADATA", f"Metadata-Version: 2.1\nName: dep\nVersion: {version}\n")
        wheel.writestr(f"{about}/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{about}/entry_points.txt", "[console_scripts]\ndep = dep:main\n")
        wheel.writestr(f"{about}/RECORD", "")
    return data.getvalue()


def _tarball(version: str) -> bytes:
    data, manifest = io.BytesIO(), {"name": "dep", "version": version, "bin": {"dep": "dep.js"}}
    with tarfile.open(fileobj=data, mode="w:gz") as archive:
        for name, text in (
            ("package.json", json.dumps(manifest)),
            ("dep.js", f"#!/usr/bin/env node\nconsole.log('dep {version}')\n"),
        ):
            entry = tarfile.TarInfo(f"package/{name}")
            entry.size, entry.mode = len(text), 0o755
            archive.addfile(entry, io.BytesIO(text.encode()))
    return data.getvalue()


class Registry(ThreadingHTTPServer):
    """The mirror: pip's index is below ``/simple``, npm's registry at the top."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.host = f"127.0.0.1:{self.server_port}"
        self.logins: list[str] = []
        self.files = {f"/dep-{one}-py3-none-any.whl": make_wheel(one) for one in VERSIONS}
        self.files["/simple/dep/"] = "".join(f'<a href="{path}">{path[1:]}</a>' for path in self.files).encode()
        self.files |= {f"/dep/-/dep-{one}.tgz": _tarball(one) for one in VERSIONS}

    def npm_files(self, version: str, **more: object) -> dict[str, str]:
        """Return the manifest and lock file of a project that needs one version."""
        path, needs = f"/dep/-/dep-{version}.tgz", {"dependencies": {"dep": version}}
        integrity = "sha512-" + base64.b64encode(hashlib.sha512(self.files[path]).digest()).decode()
        locked = {
            "version": version,
            "resolved": f"http://{self.host}{path}",
            "integrity": integrity,
            "bin": {"dep": "dep.js"},
        }
        lock = {
            "name": "shop",
            "lockfileVersion": 3,
            "packages": {"": {"name": "shop", **needs}, "node_modules/dep": locked},
        }
        return {"package.json": json.dumps({"name": "shop", **needs, **more}), "package-lock.json": json.dumps(lock)}


class _Handler(BaseHTTPRequestHandler):
    server: Registry

    def do_GET(self) -> None:
        self.server.logins += self.headers.get_all("Authorization", [])
        body = self.server.files.get(self.path, b"")
        self.send_response(200 if body else 404)
        self.send_header("Content-Type", "text/html" if self.path.endswith("/") else "application/octet-stream")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.send_error(404)

    def log_message(self, *_: object) -> None:
        return


@contextmanager
def open_registry() -> Iterator[Registry]:
    with Registry() as registry:
        threading.Thread(target=registry.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield registry
        finally:
            registry.shutdown()
