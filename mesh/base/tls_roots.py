"""Root certificates for TLS clients. python.org's Python for macOS has none until its ``Install Certificates.command``
has run.
"""

from __future__ import annotations

import os
import ssl
from contextlib import suppress

BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
"""Files with the system's root certificates: of Debian, Arch and NixOS; of Fedora; of openSUSE; of macOS and Alpine."""


def client_context() -> ssl.SSLContext:
    """Make Python's default context; if that has no root certificates, it gets the system's. This reads files."""
    context = ssl.create_default_context()
    if not _has_roots():
        for bundle in BUNDLES:
            with suppress(OSError):
                context.load_verify_locations(bundle)
                break
    return context


def _has_roots() -> bool:
    """Return whether Python has certificates, or the user has named some: that choice is never widened."""
    paths = ssl.get_default_verify_paths()
    if paths.cafile or paths.openssl_cafile_env in os.environ or paths.openssl_capath_env in os.environ:
        return True
    with suppress(OSError):
        return bool(paths.capath and os.listdir(paths.capath))
    return False
