"""The steps of ``self uninstall``. They run in the command's process and need no node.

``inventory`` lists what HiveMesh has on this machine, ``save`` copies the work that exists nowhere else, and ``remove``
ends and deletes the rest. ``repositories`` does all three for the user's git repositories.
"""
