"""Pull requests on a real Gitea, over ssh and http.

Needs ``gitea`` on ``PATH`` or in the folder ``HIVEMESH_FORGE``, which conda-forge has.
"""

import getpass

import pytest

from tests.process.jobs import WRITER, open_job_fleet
from tests.process.jobs.test_pull_requests import CI, ONE, Scene, settings_for
from tests.process.nodes import until
from tests.process.ssh_host import SSHD
from tests.support.fakes.forges import NEEDS_GITEA, open_gitea, open_sshd, run_git

pytestmark = NEEDS_GITEA


@pytest.mark.skipif(SSHD is None, reason="sshd is not installed (Debian: openssh-server)")
@pytest.mark.parametrize("way", ["ssh", "http"])
def test_steps_and_fixes_run_on_a_second_machine_and_the_token_reaches_only_the_forge(tmp_path, way):
    with (
        open_gitea(tmp_path / "forge", with_keys=True) as server,
        open_sshd(server) as (port, ssh),
        open_job_fleet(tmp_path, 2, settings=settings_for(server)) as fleet,
    ):
        scene, seen = Scene(fleet, server), tmp_path / "seen"
        # Nothing listens on this proxy's port.
        (fleet.home.user / ".gitconfig").write_text(
            f'[core]\nsshCommand = "env >> {seen}; {ssh}"\n[http]\nproxy = http://127.0.0.1:9\n'
        )
        fleet.home.kill()
        fleet.home.environ["GIT_CONFIG_GLOBAL"] = str(fleet.home.user / ".gitconfig")
        fleet.home.up()
        if way == "ssh":
            run_git(
                scene.top,
                "remote",
                "set-url",
                "origin",
                f"ssh://{getpass.getuser()}@127.0.0.1:{port}/owner/{scene.name}.git",
            )
        (one,) = scene.open(ONE + 'on = "mini"\n')
        fleet.on(WRITER, CI).play("WRITE one.txt mended")
        server.set_check(scene.name, one["pushed"], "unit", "failure")
        scene.answer(1, "push")
        scene.look()
        assert scene.remote("show", f"{one['branch']}:one.txt") == "mended"
        fix = next(row["job"] for row in fleet.home.ask("job", "list", "--all") if row["job"] != scene.job)
        assert [fleet.tasks(job)[0]["name"] for job in (scene.job, fix)] == ["mini", "mini"]
        server.squash(scene.name, 1)
        until("it is accepted", lambda: fleet.show(scene.job)["state"] == "accepted", 120)
        assert seen.exists() == (way == "ssh")
        assert not any(
            server.token.encode() in data
            for data in (*(node.bytes_at_rest() for node in fleet.nodes), seen.read_bytes() if way == "ssh" else b"")
        )
