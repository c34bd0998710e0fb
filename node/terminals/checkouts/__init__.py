"""The state of git checkouts, and work trees for terminals."""
