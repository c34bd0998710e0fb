"""Compatibility with claudectl and anthrex: translates their command lines and variables."""
