"""Jobs: plans of steps that agents carry out, check and merge. It imports ``coordination`` and below.

``plan``, ``state``, ``steps`` and ``lead`` decide, without I/O. ``work`` runs the steps as tasks, ``branch`` merges
them in git, ``delivery`` opens pull requests, and ``service`` stores and drives it all. Start with ``engine``.
"""
