"""Commands for spending, holds and reports."""
