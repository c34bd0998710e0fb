"""Updates of the owner's other machines over the link.

The way of an update:

1. The command builds a wheel of its own files (``node.base.system.wheel``), and the node offers it (``sender``).
2. The other node checks it (``package``), has it accepted (``receiver``), and unpacks it into ``hivemesh/.update/``
   (``stage``, ``dependencies``).
3. That node stops. Its process copies the databases and runs the new version as a child (``trial``), installs it
   (``swap``) or puts the databases back (``databases``), and becomes the node again (``restart``).
4. If that process is killed, the launcher finds ``.update/plan.json`` and does the rest before any command.
"""
