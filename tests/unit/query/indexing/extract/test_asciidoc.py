from tests.unit.query.indexing.extract.samples import quotes


def test_titles_listings_and_comments():
    assert quotes("guide.adoc") == [
        ("Kettle", "The kettle boils water."),
        (
            "Kettle > Use boil_now",
            "== Use `boil_now`\n\nCall it.\n\n[source,c]\n----\n// shown to readers\n== no title\n----",
        ),
        ("Kettle > Old style", "Still read."),
        ("Kettle > Two words", "Two words\n---------\nRead too."),
    ]
