"""The environment variables of anthrex."""

from node.cli.compat.anthrex_environment import choose_home, own_home, prepare_start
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


def test_the_variables_give_a_separate_node_its_place_its_socket_and_its_settings(tmp_path, capsys):
    (config := tmp_path / "config.toml").write_text('prefix = "C-a"\nwrong = 1\n')
    socket, home = tmp_path / "run/daemon.sock", tmp_path / "data/hivemesh"
    places = {"ANTHREX_SOCKET": str(socket), "ANTHREX_DATA_DIR": str(home.parent), "ANTHREX_CONFIG": str(config)}
    console = Console("", {"HOME": str(tmp_path), "ANTHREX_GIT": "off", "ANTHREX_LOG": "debug", **places})
    choose_home(console)
    options = " ".join(prepare_start(console))
    assert options.startswith("--listen 127.0.0.1:0 --no-discovery --no-git --log-level debug --set ")
    assert options.endswith("=C-a")
    assert (console.home.data_dir, socket.readlink()) == (str(home), home / "run/control.sock")
    assert "without effect in ANTHREX_CONFIG: wrong" in capsys.readouterr().err
