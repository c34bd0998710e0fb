"""What several commands share about one subject. Nothing here imports a command."""
