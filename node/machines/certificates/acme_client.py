"""Talks to a certificate authority by ACME (RFC 8555), with the challenge HTTP-01. Every call blocks.

The library ``acme`` has no TLS-ALPN-01, and DNS-01 cannot prove an IP address.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from ipaddress import ip_address
from typing import Any
from urllib.parse import urlsplit

from acme import challenges, client, crypto_util, errors, messages
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from josepy.errors import Error as JoseError
from josepy.jwa import ES256
from josepy.jwk import JWK, JWKEC
from requests.adapters import HTTPAdapter

from mesh.base.clock import read_clock
from mesh.base.errors import Refused
from mesh.base.tls_client import client_context
from node import VERSION
from node.base.system.retry_after import retry_after_ms_untrusted

REQUEST_S = 20
"""Seconds of silence after which a request fails."""
ORDER_S = 120
"""Seconds in which the authority must check the host and issue the certificate."""
DETAIL_CHARS_MAX = 400
"""Characters of the authority's explanation that are shown."""
IP_PROFILE = "shortlived"
"""The only profile under which Let's Encrypt certifies IP addresses."""
# The library passes on whatever an unexpected reply causes.
_BAD_REPLY = (errors.Error, JoseError, x509.ExtensionNotFound, ValueError, LookupError, TypeError, AttributeError)


def new_key() -> bytes:
    """Make a P-256 key in PEM format."""
    return ec.generate_private_key(ec.SECP256R1()).private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


class _SystemTrust(HTTPAdapter):
    """Makes the library ``requests`` verify as our other clients do, also behind a proxy."""

    def __init__(self) -> None:
        super().__init__()
        self._context = client_context()

    def build_connection_pool_key_attributes(self, *args: Any, **kwargs: Any) -> Any:
        host, pool = super().build_connection_pool_key_attributes(*args, **kwargs)
        return host, {**pool, "ssl_context": self._context}


class AcmeClient:
    """One exchange with an authority; its methods raise ``Refused``.

    Attributes:
        answers: The reply to each path that the authority will request from the host.
        wait_ms: The ``Retry-After`` of the last reply, or 0.
    """

    def __init__(self, directory_url: str) -> None:
        self.answers: dict[bytes, bytes] = {}
        self.wait_ms = 0
        self._url = directory_url

    def order(self, account_key: bytes, host: str) -> bytes:
        """Accept the authority's terms and get a certificate; returns its chain and its new key in PEM format."""
        key, deadline = new_key(), datetime.now() + timedelta(seconds=ORDER_S)
        with self._connect() as acme:
            acme.net.key = account = JWKEC.load(account_key)
            try:
                acme.new_account(messages.NewRegistration.from_data(terms_of_service_agreed=True))
            except errors.ConflictError as exists:
                acme.net.account = messages.RegistrationResource(uri=exists.location, body=messages.Registration())
            order = _new_order(acme, key, host)
            for authorization in order.authorizations:
                self._authorize(acme, account, authorization, deadline)
            return f"{acme.finalize_order(order, deadline).fullchain_pem}\n".encode() + key

    def advised_ms(self, chain: bytes) -> int | None:
        """Return when the authority wants a certificate renewed, if it gives such advice."""
        with self._connect() as acme:
            advised, _ = acme.renewal_time(chain)
        return None if advised is None else int(1000 * advised.timestamp())

    def _authorize(self, acme: client.ClientV2, account: JWK, authorization: Any, deadline: datetime) -> None:
        if authorization.body.status == messages.STATUS_PENDING:
            offered = [one for one in authorization.body.challenges if isinstance(one.chall, challenges.HTTP01)]
            if not offered:
                raise self._failure("does not offer the challenge HTTP-01")
            response, validation = offered[0].response_and_validation(account)
            self.answers[offered[0].chall.path.encode()] = validation.encode()
            acme.answer_challenge(offered[0], response)
        # The library's own loop ignores Retry-After.
        while authorization.body.status == messages.STATUS_PENDING:
            pause_s = max(1, self.wait_ms / 1000)
            if datetime.now() + timedelta(seconds=pause_s) > deadline:
                raise errors.TimeoutError
            time.sleep(pause_s)
            authorization, _ = acme.poll(authorization)
        if authorization.body.status != messages.STATUS_VALID:
            details = [one.error.detail for one in authorization.body.challenges if one.error]
            raise self._failure(
                f"could not check the address: {details[0] if details else 'it gave no reason'}",
                "open TCP port 80 in the relay's firewall; a name must point to the relay",
            )

    @contextmanager
    def _connect(self) -> Iterator[client.ClientV2]:
        roots: Any = os.environ.get("SSL_CERT_FILE") or True
        net = client.ClientNetwork(alg=ES256, verify_ssl=roots, user_agent=f"hivemesh/{VERSION}", timeout=REQUEST_S)
        net.session.mount("https://", _SystemTrust())
        net.session.hooks["response"].append(self._note_wait)
        try:
            with net.session:
                yield client.ClientV2(client.ClientV2.get_directory(self._url, net), net)
        except messages.Error as error:
            raise self._failure(f"refused: {error.detail or error.typ}") from None
        except errors.IssuanceError as error:
            raise self._failure(f"refused: {error.error.detail}") from None
        except errors.TimeoutError:
            raise self._failure(f"did not finish within {ORDER_S} s") from None
        except _BAD_REPLY as error:
            raise self._failure(f"gave no usable answer ({type(error).__name__})") from None
        except OSError as error:
            cause: BaseException = error
            while cause.__context__ is not None:
                cause = cause.__context__
            hint = "if this machine is online, the authority may be down; try again later"
            raise self._failure(f"cannot be reached: {getattr(cause, 'strerror', None) or cause}", hint) from None

    def _note_wait(self, response: Any, **_: object) -> None:
        self.wait_ms = retry_after_ms_untrusted(response.headers.get("Retry-After", ""), read_clock().wall_ms)

    def _failure(self, what: str, hint: str = "see: hivemesh help phone") -> Refused:
        plain = "".join(char if char.isprintable() else " " for char in what[:DETAIL_CHARS_MAX])
        message = f"the certificate authority {urlsplit(self._url).hostname} {plain}"
        return Refused(message, reason="certificate", hint=hint)


def _new_order(acme: client.ClientV2, key: bytes, host: str) -> Any:
    try:
        address = ip_address(host)
    except ValueError:
        return acme.new_order(crypto_util.make_csr(key, [host]))
    profile = IP_PROFILE if IP_PROFILE in (acme.directory.meta.profiles or ()) else None
    return acme.new_order(crypto_util.make_csr(key, ipaddrs=[address]), profile)
