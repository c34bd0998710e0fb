"""What a task's description says about the rights that it needs, and what messages keep to themselves."""

from __future__ import annotations

from dataclasses import replace

from node.base.messages.access import Access
from node.base.messages.agents import AgentSpec
from node.base.messages.auto_setup import AutoSetup
from node.base.messages.extra_files import ExtraFiles
from node.base.messages.private_paths import unpack_masks
from node.base.messages.publishing import signed_bytes
from node.base.messages.tasks import InputChunk, TaskSpec, Values, choice_in, has_setup, is_trusted_command

COMMAND = TaskSpec(1, (b"make",), "shop", b"r" * 16, "ab" * 20, 60)


def test_the_home_the_gpu_and_ports_need_the_right_to_a_shell():
    accesses = (Access(), Access(as_me=True), Access(gpu=True), Access(ports=(5432,)))
    assert [access.shell_option for access in accesses] == ["", "--as-me", "--gpu", "--reach"]


def test_neither_an_agent_nor_an_isolated_run_is_a_trusted_command():
    specs = (
        COMMAND,
        replace(COMMAND, agent=AgentSpec("claude", "work")),
        replace(COMMAND, access=Access(isolated=True)),
    )
    assert list(map(is_trusted_command, specs)) == [True, False, False]


def test_an_automatic_setup_counts_as_a_setup_and_a_login_as_a_persons_choice():
    assert (has_setup(COMMAND), choice_in(COMMAND)) == (False, "")
    assert has_setup(replace(COMMAND, auto_setup=AutoSetup()))
    assert choice_in(replace(COMMAND, agent=AgentSpec("claude", "work", login="office"))) == "--login"


def test_further_files_lie_in_the_tree_or_right_beside_it():
    paths = (b"data", b"../data", b"../../data", b"/data")
    assert [ExtraFiles((path,), bytes(16)).is_valid for path in paths] == [True, True, False, False]


def test_a_mask_concerns_only_the_rights_that_a_checkout_shares():
    assert unpack_masks(b"\xffkey\0") == {"key": 0o055}


def test_a_signed_list_of_grants_is_for_one_host_request_and_project():
    signed = signed_bytes(b"host", b"nonce", "shop", b"grants")
    for host, nonce, project in ((b"else", b"nonce", "shop"), (b"host", b"later", "shop"), (b"host", b"nonce", "bank")):
        assert signed_bytes(host, nonce, project, b"grants") != signed


def test_values_and_input_reach_no_log():
    assert "secret" not in f"{Values((b'secret',))} {InputChunk(0, b'secret')}"
