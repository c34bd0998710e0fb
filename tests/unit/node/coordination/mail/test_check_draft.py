"""Texts of mail lose their secrets and nothing else."""

from __future__ import annotations

from node.coordination.mail.check_draft import clean_text


def test_paths_addresses_and_commits_stay():
    text = "see /home/ana/shop/a.py at 3f1c9e0b7d2a4c6e8f1a3b5d7c9e0f2a4b6c8d1e, ask ana@example.org"
    assert clean_text(text, "message", 1024) == text


def test_a_key_goes_and_the_rest_stays():
    cleaned = clean_text("in /home/ana/shop use ghp_" + "aB3dE6gH9jK2mN5pQ8sT1vW4yZ7bC0eF3hJ6", "message", 1024)
    assert cleaned.startswith("in /home/ana/shop use <")
    assert "aB3d" not in cleaned
