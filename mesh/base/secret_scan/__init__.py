"""Recognises secrets in text. Callers use ``find.find_secrets``, and choose how sure a finding must be.

``likely``, ``possible`` and ``in_settings`` hold the rules, and ``mesh.base.known_secrets`` the forms of tokens. Every
regular expression is bounded or possessive, so that the time grows only linearly with the text.
"""
