"""The provider that is stored for a session."""

from pathlib import Path

from node.hooks.provider import note_provider, provider_of


def test_a_session_that_changed_its_provider_or_began_unseen_has_none_for_good(tmp_path: Path):
    folder, found = str(tmp_path), []
    for provider in ("work", "work", "private", "work"):
        note_provider(folder, "claude", "s1", provider, is_new=not found)
        found.append(provider_of(folder, "claude", "s1"))
    note_provider(folder, "claude", "s2", "work", is_new=False)
    assert (found, provider_of(folder, "claude", "s2")) == (["work", "work", "", ""], "")
