"""The list of the files that an uninstall deletes."""

from node.hooks.plugins.receipts import Receipt, encode_receipts, parse_receipts_untrusted


def test_a_receipt_that_leads_out_of_its_folder_is_ignored():
    sound = Receipt("claude", "/home/ana/.claude", files=["skills/hivemesh/a"])
    others = [Receipt("claude", sound.folder, files=["skills/hivemesh/../../settings.json"]), Receipt("claude", ".")]
    assert parse_receipts_untrusted(encode_receipts([sound, *others])) == [sound]
