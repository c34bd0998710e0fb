"""Commands that show agents' sessions and speak to them."""
