"""The debug bundle: facts for a bug report, made only of numbers, times and words of this program's own source."""
