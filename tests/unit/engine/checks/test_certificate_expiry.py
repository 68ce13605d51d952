"""Which certificates count for the warning, and which files count as renewed."""

import asyncio
from pathlib import Path

import certifi
import pytest

from clusterlink_engine.gateway.certificates import Renewals
from clusterlink_engine.security import oauth_client
from clusterlink_engine.security.expiry import Presented, configured, to_report
from clusterlink_engine.security.renewal import CertificateFiles
from clusterlink_engine.security.sasl import OAuth
from tests.support.certificates import Authority
from tests.support.slips import SECRET
from tests.support.token_server import TokenServer
from tests.support.waiting import MAX_WAIT, wait_until


def _due(found):
    return {(expiry.kind, expiry.subject) for expiry in to_report(found)}


def test_intermediate_and_trusted_cas_count_but_not_a_replaced_one_or_the_bundle_of_a_system():
    old, new = Authority("root", days=1), Authority("root")
    chain = Authority("between", new, days=20).issue("client", days=22).certificate
    assert _due(configured("use", old.pem, chain)) == {("ca", "CN=root"), ("ca", "CN=between")}
    assert not _due(configured("use", new.pem + old.pem))
    assert _due(configured("use", new.pem + old.pem, sees_chains=False))
    assert not configured("use", Path(certifi.where()).read_text())
    assert not configured("use", old.pem.replace("MI", "AA"))


def test_a_server_counts_with_its_latest_certificate_until_it_is_gone():
    root, servers = Authority("root"), Presented("server")
    for address, days in (("a:1", 1), ("b:1", 1), ("a:1", 90)):
        servers.note("scope", root.issue(address, days=days).certificate, address)
    assert _due(servers.of("scope", "use")) == {("server", "CN=b:1")}
    assert not _due(servers.of("scope", "use", ["a:1"]))
    wait_until(lambda: servers.of("scope", "use", max_age=0.001) == [], "the certificates to be too old")
    assert servers.of("other", "use") == []


@pytest.mark.parametrize("last", range(3))
def test_a_renewal_counts_only_when_its_last_file_is_complete(tmp_path, last):
    root, paths = Authority("root"), [tmp_path / name for name in ("ca", "certificate", "key")]
    old, new = root.issue("old", days=1), Authority("between", root).issue("new")
    for path, text in zip(paths, (root.pem, old.certificate, old.key), strict=True):
        path.write_text(text)
    files, texts = CertificateFiles("use", *paths), (Authority("next").pem + root.pem, new.certificate, new.key)
    paths[2].write_text(new.key)
    with pytest.raises(ValueError, match="different certificate"):
        files.renew(lambda: "loaded")
    for path, text in zip(paths, texts, strict=True):
        path.write_text(text)
    for part in (texts[last][:size] for size in range(len(texts[last]) - 1)):
        if not part.rstrip().endswith("END CERTIFICATE-----"):  # That is a valid file.
            paths[last].write_text(part)
            with pytest.raises(ValueError, match="not a complete PEM file"):
                files.renew(lambda: "loaded")
    assert _due(files.expiries) == {("own", "CN=old")}
    paths[last].write_text(texts[last])
    assert [files.renew(lambda: "loaded") for _ in range(2)] == ["loaded", None]
    assert not _due(files.expiries)


def test_certificates_without_a_subject_are_told_apart_by_their_other_names() -> None:
    root, callers = Authority("root"), Presented("caller")
    for host, days in (("a.test", 1), ("b.test", 90)):
        callers.note("api", root.issue("", host, days=days).certificate)
    assert _due(callers.of("api", "api")) == {("caller", "a.test")}


def test_a_token_endpoint_counts_with_its_chain() -> None:
    root = Authority("root", days=2)
    with TokenServer({"id": SECRET}, certificate=root.issue("idp", "127.0.0.1", days=1)) as server:
        oauth = OAuth(token_endpoint_url=server.url, client_id="id", client_secret=SECRET, ca_pem=root.pem)
        oauth_client.ask(oauth)
    assert _due(oauth_client.presented(oauth, None, "use")) == {("server", "CN=idp"), ("ca", "CN=root")}


async def test_a_gateway_does_not_use_a_file_that_gets_further_certificates(tmp_path: Path) -> None:
    first, second, path = Authority("first").pem, Authority("second").pem, tmp_path / "ca"
    path.write_text(second)
    renewals, used = Renewals(), asyncio.Queue[str]()
    loop = asyncio.get_running_loop()

    def load() -> str:
        loop.call_soon_threadsafe(loop.call_later, 0.05, path.write_text, first + second)
        return path.read_text()

    renewals.watch(CertificateFiles("use", path), load, used.put_nowait)
    path.write_text(first)
    running = asyncio.create_task(renewals.run())
    try:
        assert await asyncio.wait_for(used.get(), MAX_WAIT) == first + second
    finally:
        running.cancel()
