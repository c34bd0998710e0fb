from hypothesis import given
from hypothesis import strategies as st

from node.limits.spend.entries import Amount, settle

COUNTS = st.integers(0, 1000)
AMOUNTS = st.dictionaries(
    st.tuples(st.integers(0, 3), st.sampled_from("ab")),
    st.builds(Amount, COUNTS, st.integers(1, 1000), st.booleans()),
    min_size=1,
)


@given(st.lists(st.tuples(AMOUNTS, st.integers(0, 5000)), max_size=5))
def test_no_amount_goes_down_and_the_sum_is_the_greater_of_both_figures(steps):
    booked, highest = {}, 0
    for counted, stated in steps:
        changed = settle(booked, counted, stated)
        assert all(
            one.micro >= booked[place].micro and one.tokens >= booked[place].tokens
            for place, one in changed.items()
            if place in booked
        )
        booked |= changed
        highest = max(highest, stated)
        assert sum(one.micro for one in booked.values()) == max(highest, sum(one.priced for one in booked.values()))
        assert settle(booked, counted, stated) == {}
