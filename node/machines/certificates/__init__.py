"""Certificates from an authority, for phones behind a relay and for the outsiders' server.

Start with ``orders``, which gets and stores one, with ``acme_client`` and ``renewal``.

Orders and renewal are tested with Pebble. It has no profiles, rate limits or advice on renewal, so those are tested
with a stand-in that follows Let's Encrypt's documentation.
"""
