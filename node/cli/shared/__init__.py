"""Code that several commands share, by subject. Nothing here imports a command."""
