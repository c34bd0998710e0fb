"""Profiles of repositories, and the table of models."""
