from query.server.client_commands import read_certificate

PEM = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"


def test_only_one_pem_block_of_a_hosts_file_gets_into_a_command(tmp_path):
    file = tmp_path / "host.pem"
    assert read_certificate(str(file)) == read_certificate(None) == ""
    file.write_text(f"'; echo no\n{PEM}\n{PEM}'")
    assert read_certificate(str(file)) == PEM
    file.write_text(PEM.replace("AAAA", "AA'$(echo no)'AA"))
    assert read_certificate(str(file)) == ""
