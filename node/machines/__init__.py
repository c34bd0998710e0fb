"""This machine and its place in the mesh. It imports ``jobs`` and below.

``membership`` invites, joins and expels; ``ssh`` makes links through ssh; ``access`` gives outsiders grants;
``update``, ``backup``, ``doctor``, ``debug`` and ``upkeep`` keep the installation and its home sound; ``uninstall``
removes them. Start with ``handlers``, which answers ``status`` and ``machine list``.
"""
