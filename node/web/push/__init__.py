"""Web Push to paired phones (RFC 8030, 8291 and 8292).

A phone subscribes at the machine that it is paired with. Only that machine sends, for the whole
fleet: ``service`` takes the notices that are due, ``message`` words them, and ``send`` encrypts and posts them.
"""
