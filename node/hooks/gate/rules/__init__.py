"""Rule lines: their grammar, and the files that hold them."""
