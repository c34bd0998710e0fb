"""The environment variables of anthrex."""

from node.cli.compat.anthrex_environment import own_home, prepare_start
from node.cli.console import Console


def test_only_its_own_variables_choose_another_home(tmp_path):
    def home(**variables: str) -> str:
        return own_home(Console("", {"HOME": str(tmp_path), **variables}, quiet=True))

    (tmp_path / "linked.sock").symlink_to(tmp_path / "other/run/control.sock")
    assert (home(), home(ANTHREX_DATA_DIR=str(tmp_path))) == ("", str(tmp_path / "hivemesh"))
    assert home(ANTHREX_SOCKET=str(tmp_path / "linked.sock")) == str(tmp_path / "other")
    assert home(ANTHREX_SOCKET=str(tmp_path / "a.sock")) != home(ANTHREX_SOCKET=str(tmp_path / "b.sock"))


def test_checks_get_only_names_that_are_set_and_harmless_and_no_value_is_printed(tmp_path, capsys):
    environ = {
        "HOME": str(tmp_path),
        "NPM_TOKEN": "canary-1",
        "LD_PRELOAD": "x",
        "ANTHREX_CHECK_ENV_PASS": "NPM_TOKEN,UNSET LD_PRELOAD,canary-2",
    }
    assert prepare_start(Console(str(tmp_path), environ)) == ["--set", "tasks.check_env=NPM_TOKEN"]
    warnings = capsys.readouterr().err
    assert ("LD_PRELOAD" in warnings, "one of its entries" in warnings, "canary" in warnings) == (True, True, False)
