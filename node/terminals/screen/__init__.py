"""``terminal screen`` and the live view of a terminal; :mod:`node.terminals.picture` makes and carries their
pictures.
"""
