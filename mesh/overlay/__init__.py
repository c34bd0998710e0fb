"""The overlay network: which peers to connect to, relays for machines without a direct connection, and
clone detection.
"""
