"""Certificates from an authority, for phones behind a relay and for the outsiders' server.

Start with ``orders``, which gets and stores one, with ``acme_client`` and ``renewal``.
"""
