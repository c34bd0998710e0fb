from query.access import tables
from tests.support.fakes.grants import grant


def test_an_unknown_grant_has_terms_of_the_same_shape_as_a_known_one(register, noon):
    row, decoy = grant(register, noon)[0], bytes(32)
    known, unknown = (tables.terms_of(register._database.reader, one, decoy) for one in (row.grant, bytes(10)))
    assert list(map(type, known)) == list(map(type, unknown))
    assert (known.hash, unknown.hash, unknown.project) == (row.hash, decoy, "")
