"""Gemini CLI's files."""
