"""The databases and state files of a home, which :mod:`node.base.home.files` declares.

Start with ``databases`` (opens one by its declaration) and ``state_file`` (a value stored as JSON). Hooks import
``checksummed``, so this file holds no code. Plain files are written by :func:`node.base.system.disk.replace_file`.
"""
