"""Sending notices to a real HTTP server and real commands."""

import json
import os
import socket
import ssl
import subprocess
from contextlib import asynccontextmanager

import pytest
import trio

from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import OurFault, Refused
from mesh.link.http_proxy import PLAIN_PROXY, PROXY, Proxy
from node.base.system.http_client import open_response
from node.base.system.processes import stat_fields
from node.inbox.notices import content, notices, post
from tests.process.nodes import until
from tests.support.fakes.webhook import open_webhook

HOSTILE = "CANARY $(touch ran) `touch ran`; touch ran '\" \0 \ud800\n"


def row(session="s1"):
    texts = dict.fromkeys(("title", "cwd", "branch", "model", "waiting_for", "last_words", "doing"), HOSTILE)
    known = {
        "node": "me",
        "name": "mini",
        "session": session,
        "agent": "claude",
        "project": "shop",
        "status": "needs_you",
        "health": [],
    }
    return texts | known | {"since": rfc3339(read_clock().wall_ms), "stale": False, "typing": False, "task": None}


async def refuse(agent, session, text):
    raise Refused(f"{agent} {session} cannot hear {text}", reason="no_hooks")


@asynccontextmanager
async def running(folder, rows, *targets):
    environ = {"HOME": str(folder), "PATH": f"{folder}:{os.defpath}"}
    sender = notices.Notices("me", str(folder / "sent"), lambda: rows, refuse, environ, read_clock)
    sender.use(["deny tool=x", *(f"when status=needs_you then={target}" for target in targets)])
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(sender.run)
            yield sender
            nursery.cancel_scope.cancel()


async def wait(true):
    await trio.to_thread.run_sync(until, "the notices are sent", true)


async def test_a_notice_that_leaves_holds_no_content_and_no_button(tmp_path):
    with open_webhook() as (url, posted):
        private = url.replace("//", "//ana:p%40ss@")
        async with running(
            tmp_path, [row()], f"webhook:{url}/silent", f"webhook:{url}/hook?key=ü", f"ntfy:{private}/topic"
        ):
            await wait(lambda: len(posted) == 3)
    hook, _, topic = sorted(posted, key=lambda one: one.path)
    assert (hook.path, json.loads(hook.body)["event"]) == ("/hook?key=%C3%BC", "needs_you")
    assert topic.body.decode() == json.loads(hook.body)["text"] == "Session s1 of shop on mini needs you"
    assert b"CANARY" not in hook.body
    assert set(topic.headers) == {"Host", "User-Agent", "Connection", "Content-Type", "Content-Length", "Authorization"}
    assert topic.headers["Authorization"] == "Basic YW5hOnBAc3M="


async def test_a_command_gets_fields_only_as_variables(tmp_path):
    async with running(tmp_path, [row()], """run:'echo {title} $HIVEMESH_TITLE > out; env > env; touch over'"""):
        await wait((tmp_path / "over").exists)
    assert (tmp_path / "out").read_text() == "{title} CANARY $(touch ran) `touch ran`; touch ran '\"\n"
    assert {f"{content.NOTICE_MARK}=1", "HIVEMESH_PROJECT=shop", "HIVEMESH_COST_USD="} <= set(
        (tmp_path / "env").read_text().splitlines()
    )
    assert not (tmp_path / "ran").exists()


async def test_failures_are_warnings_until_the_line_works_or_goes(tmp_path):
    async with running(tmp_path, [row()], 'run:"test -e mended"', "say:more") as sender:
        await wait(lambda: len(sender.warnings()) == 2)
        assert min(sender.warnings()) == "the last notification of rule 2 (run) failed: the command exited with 1"
        (tmp_path / "mended").touch()
        assert [one["sent"] for one in await sender.test("mini")] == [True]
        assert sender.warnings() == ("the last notification of rule 3 (say) failed: claude s1 cannot hear more",)
        sender.use([])
        assert not sender.warnings()


async def test_too_many_waiting_notices_are_dropped_and_counted(tmp_path, monkeypatch):
    monkeypatch.setattr(notices, "WAITING_MAX", 2)
    async with running(tmp_path, [row(str(n)) for n in range(5)], 'run:"echo $HIVEMESH_SESSION >> out"') as sender:
        await wait(sender.warnings)
    assert ("3 were dropped" in sender.warnings()[0], (tmp_path / "out").read_text()) == (True, "0\n1\n")


async def test_a_command_leaves_no_process_and_has_a_time_limit(tmp_path, monkeypatch):
    environ = {"HOME": str(tmp_path), "PATH": os.defpath}
    await notices.run_command("sleep 600 & echo $! > pid", environ)
    await wait(lambda: stat_fields(int((tmp_path / "pid").read_text()))[:1] in ([], [b"Z"]))
    monkeypatch.setattr(notices, "COMMAND_S", 0.01)
    with pytest.raises(OurFault, match="was killed"):
        await notices.run_command("trap '' TERM; sleep 600", environ)


async def test_no_error_names_the_url_and_no_redirect_is_followed(monkeypatch):
    with open_webhook() as (url, posted), socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for start, cause in (
            (f"{url}/307", "status 307; redirects are not followed"),
            (f"{url}/500", "status 500"),
            (f"{url}/garbage", "not HTTP"),
            (f"http://127.0.0.1:{closed.getsockname()[1]}", "Connection refused"),
            (f"{url}SECRET", "invalid host or port"),
            ("http://[SECRET", "invalid host or port"),
            (f"{url}/silent", "did not answer within"),
        ):
            monkeypatch.setattr(post, "POST_S", 0.05 if "silent" in start else 60)
            with pytest.raises(OurFault, match=cause) as caught:
                await post.post(f"{start}/SECRET", b"x", "text/plain")
            assert not [part for part in ("SECRET", "127.0") if part in caught.value.message]
    assert "/moved" not in [one.path for one in posted]


async def test_a_proxy_is_obeyed_except_for_private_and_pinned_addresses(caplog):
    caplog.set_level("DEBUG")
    with open_webhook() as (url, posted), open_webhook() as (proxy, proxied):
        PLAIN_PROXY.set(Proxy(proxy.replace("//", "//ana:p%40ss@")))
        await post.post("http://hooks.example.test/SECRET", b"public", "text/plain")
        await post.post(url, b"private", "text/plain")
        named = url.replace("127.0.0.1", "hooks.example.test")
        async with open_response("POST", named, {}, b"pinned", addresses=["127.0.0.1"]) as response:
            assert response.status == 200
        PROXY.set(Proxy(proxy))
        with pytest.raises(OurFault, match=r"^the proxy answered with status 501$"):  # It knows no CONNECT.
            await post.post("https://hooks.example.test/SECRET", b"tunnelled", "text/plain")
    assert [(one.path, one.body, one.headers["Proxy-Authorization"]) for one in proxied] == [
        ("http://hooks.example.test/SECRET", b"public", "Basic YW5hOnBAc3M=")
    ]
    assert [one.body for one in posted] == [b"private", b"pinned"]
    assert posted[1].headers["Host"] == named.removeprefix("http://")
    assert not [word for word in ("SECRET", "example.test") if word in caplog.text]


async def test_https_needs_a_trusted_certificate(tmp_path, monkeypatch):
    words = (
        "openssl req -x509 -newkey ed25519 -nodes -keyout key -out cert -subj /CN=test -addext "
        "subjectAltName=IP:127.0.0.1"
    )
    await trio.run_process(words.split(), cwd=tmp_path, stderr=subprocess.DEVNULL)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    with open_webhook(tls) as (url, posted):
        with pytest.raises(OurFault, match="certificate is not trusted"):
            await post.post(url, b"first", "text/plain")
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "cert"))
        await post.post(url, b"second", "text/plain")
        # The certificate must fit the URL's host, not the pinned address.
        with pytest.raises(OurFault, match="certificate is not trusted"):
            async with open_response("POST", url.replace("127.0.0.1", "a.test"), {}, b"", addresses=["127.0.0.1"]):
                pass
    assert [one.body for one in posted] == [b"second"]
