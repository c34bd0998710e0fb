"""Everything that HiveMesh knows of particular coding agents: one folder for each.

Start with ``record``, which says what a folder contains, and ``registry``, which lists the folders. ``parts`` has the
interfaces. Code outside the folders asks for an ability, and never compares an agent's name.
"""
