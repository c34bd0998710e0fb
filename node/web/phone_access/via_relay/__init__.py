"""Phones that connect through a relay, which passes their TLS connections on without reading them.

``forwarder`` runs on the relay and opens the ports. Everything else runs on the member: ``remote_ports`` asks for a
port, and ``tunnel`` serves phones on it, with a certificate from ``node.machines.certificates``.
"""
