"""One row for each finished step, and the statistics, estimates and lessons made from them."""
