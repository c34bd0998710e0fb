"""The context of every TLS client, which trusts the system's store or the roots that the user has named."""

from __future__ import annotations

import os
import ssl
import sys
from contextlib import suppress

import truststore

DARWIN = sys.platform == "darwin"
BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)
"""Files with the system's root certificates: of Debian, Arch and NixOS; of Fedora, old and new; of openSUSE; of macOS
and Alpine.
"""


def client_context() -> ssl.SSLContext:
    """Make a context that verifies chain, dates and name. This reads files.

    It lacks Python's default ``VERIFY_X509_STRICT``, which refuses the roots of many companies.
    """
    if os.environ.get("SSL_CERT_FILE") or os.environ.get("SSL_CERT_DIR"):
        # truststore would widen this choice by the system's store.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_default_certs()
    else:
        context = truststore.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        _add_missing_roots(context)
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # As with curl, an intermediate can be the trusted one.
    return context


def _add_missing_roots(context: ssl.SSLContext) -> None:
    """Add what truststore leaves out: on macOS Python's own roots, and elsewhere the system's.

    On Linux it takes Python's roots if there are any, and conda's Python has its own, without those of a company.
    """
    if DARWIN:
        context.load_default_certs()
        return
    for bundle in BUNDLES:
        with suppress(OSError):
            context.load_verify_locations(bundle)
            return
