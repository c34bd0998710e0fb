"""The other machines as services need them in a mesh of any size.

``purposes`` declares the kinds of channels, ``serving`` answers them, and ``asking`` opens them. The rest gives rights,
names, links on demand, and news of the machines' states.
"""
