"""Phones that connect through a relay, which passes their TLS connections on without reading them.

``forwarder`` runs on the relay and opens the ports. Everything else runs on the member: ``remote_ports`` asks for a
port, ``tunnel`` serves phones on it, and ``certificates`` gets their certificate, with ``acme_client`` and ``renewal``.
"""
