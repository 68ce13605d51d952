"""What is served over HTTP, and to whom: real requests, and a process that is none."""

import asyncio
import re
import ssl
from pathlib import Path
from typing import Any

import pytest
import yaml

from clusterlink_engine.api.access import hash_of
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.settings import Settings, SettingsError
from clusterlink_engine.web import monitoring, site
from clusterlink_engine.web.server import WebServer
from clusterlink_engine.web.shared import Shared
from clusterlink_proto import v1
from tests.support.certificates import Authority
from tests.support.prometheus import needs_prometheus, scraping
from tests.support.waiting import wait_until
from tests.support.web import FakeProcess, ask, serving

TOKEN = "a-token-of-a-viewer"  # noqa: S105 - made up
TOKENS = [{"name": "eye", "role": "viewer", "sha256": hash_of(TOKEN)}]
BEARER = f"Bearer {TOKEN}"

# Of the loopback network, but not the address that counts as this machine's own.
REMOTE = {"listen": "127.0.0.2:0"}


async def test_metrics_and_health() -> None:
    async with serving() as process:
        metrics = await process.get("/metrics?name=x")
        assert (metrics.status, metrics.text) == (200, "# nothing\n")
        assert metrics.headers["Content-Type"].startswith("text/plain; version=")
        assert (await process.get("/healthz")).text == "ok\n"
        assert (await process.get("/readyz")).status == 503
        process.ready = True
        assert (await process.get("/readyz")).status == 200
        assert (await process.get("/other")).status == 404


async def test_an_engine_that_is_stuck_is_not_healthy(monkeypatch: pytest.MonkeyPatch) -> None:
    """The server has a thread of its own, which would say for ever that everything is well."""
    monkeypatch.setattr(monitoring, "STUCK_SECONDS", 0.2)
    async with serving() as process:

        def health() -> int:
            return ask(process.server.address, "GET", "/healthz").status

        # Nothing is awaited here, so the event loop does not run.
        assert health() == 200
        wait_until(lambda: health() == 503, "the engine to be called stuck")
        await asyncio.sleep(0)
        assert (await process.get("/healthz")).status == 200


async def test_the_console_loads_nothing_from_elsewhere_and_is_in_no_frame() -> None:
    async with serving() as process:
        page = await process.get("/")
        assert (page.status, page.headers["Content-Type"]) == (200, "text/html; charset=utf-8")
        assert page.headers["Content-Security-Policy"] == (
            "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; "
            "frame-ancestors 'none'; base-uri 'none'; form-action 'none'"
        )
        assert (page.headers["X-Content-Type-Options"], page.headers["Referrer-Policy"]) == ("nosniff", "no-referrer")
        assert page.headers["Cache-Control"] == "no-cache"
        assert "uvicorn" not in str(page.headers)
        again = await process.get("/", If_None_Match=page.headers["ETag"])
        assert (again.status, again.body) == (304, b"")
        script = await process.get("/main.js")
        assert (script.status, script.headers["Content-Type"]) == (200, "text/javascript; charset=utf-8")


@pytest.mark.parametrize(
    "path", ["/../site.py", "/%2e%2e/site.py", "/..%2fsite.py", "//etc/passwd", "/%00", "/console"]
)
async def test_other_files_are_not_served(path: str) -> None:
    async with serving() as process:
        assert (await process.get(path)).status in (400, 404)


async def test_an_address_in_use_is_named() -> None:
    async with serving() as process:
        taken = process.server.address.removeprefix("http://")
        second = FakeProcess({}, {"listen": taken})
        with pytest.raises(InvalidArgumentError, match=r"http\.listen: cannot listen on .* no other process uses it"):
            await second.server.start()


async def test_a_website_cannot_read_anything_by_a_name_of_its_own() -> None:
    """Its name can be made to lead to 127.0.0.1, and the browser of an operator takes that for the website."""
    async with serving() as process:
        for host, expected in {
            "evil.example": 421,
            "evil.example:9101": 421,
            "127.0.0.1.evil.example": 421,
            "192.168.1.1": 421,
            "localhost:9101": 200,
            "127.0.0.1": 200,
            "[::1]:9101": 200,
        }.items():
            for path in ("/metrics", "/"):
                assert (await process.get(path, Host=host)).status == expected, host
            assert (await process.post("EngineService/GetEngine", Host=host)).status == expected, host


async def test_metrics_need_a_token_where_tokens_are_configured(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG")
    async with serving(tokens=TOKENS) as process:
        refused = await process.get("/metrics")
        assert (refused.status, refused.headers["WWW-Authenticate"]) == (401, "Bearer")
        assert (await process.get("/metrics", Authorization="Bearer wrong")).status == 401
        assert (await process.get("/metrics", Authorization=BEARER)).text == "# nothing\n"
        # A proxy in front of the engine may have any name.
        assert (await process.get("/metrics", Authorization=BEARER, Host="kafka.example")).status == 200
        assert [(await process.get(path)).status for path in ("/healthz", "/readyz", "/")] == [200, 503, 200]
    async with serving({"open_metrics": True}, tokens=TOKENS) as process:
        assert (await process.get("/metrics")).status == 200
        assert (await process.post("EngineService/GetEngine")).status == 401
    assert TOKEN not in caplog.text
    assert "wrong" not in caplog.text


async def test_metrics_alone_can_be_open_to_other_machines() -> None:
    async with serving({**REMOTE, "open_metrics": True}, tokens=TOKENS) as process:
        assert (await process.get("/metrics")).status == 200
        assert (await process.get("/healthz")).status == 200
        for refused in (await process.get("/"), await process.post("EngineService/GetEngine", Authorization=BEARER)):
            assert refused.status == 403
            assert refused.json["message"] == (
                "This server offers only /metrics, /healthz and /readyz: 127.0.0.2:0 is not a loopback address, so "
                "TLS is required; set api.tls or http.tls."
            )
        assert not process.asked


async def test_a_socket_for_one_user_is_not_opened_to_the_others() -> None:
    async with serving(listen="unix:///never/opened.sock") as process:
        assert (await process.get("/metrics")).status == 200
        assert (await process.get("/metrics", Host="evil.example")).status == 421
        refused = await process.post("EngineService/GetEngine")
        assert (refused.status, refused.json["reason"]) == (403, "PERMISSION_DENIED")
        assert "set api.tokens" in refused.json["message"]


class Pki:
    """An authority, and the certificate of the engine on disk."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.authority = Authority("authority")
        self.renew()

    def renew(self) -> None:
        issued = self.authority.issue("engine", "127.0.0.1", "127.0.0.2")
        for name, text in (
            ("http.pem", issued.certificate),
            ("http.key", issued.key),
            ("ca.pem", self.authority.pem),
        ):
            (self.directory / f"{name}.new").write_text(text)
            (self.directory / f"{name}.new").rename(self.directory / name)

    def files(self, *names: str) -> dict[str, str]:
        files = {"certificate_file": "http.pem", "key_file": "http.key", "client_ca_file": "ca.pem"}
        return {key: str(self.directory / file) for key, file in files.items() if not names or key in names}

    def client(self, name: str = "") -> ssl.SSLContext:
        """Return the context of a client, which may have a certificate."""
        context = ssl.create_default_context(cadata=self.authority.pem)
        if name:
            issued = self.authority.issue(name)
            file = self.directory / f"{name}.pem"
            file.write_text(issued.certificate + issued.key)
            context.load_cert_chain(file)
        return context


@pytest.fixture
def pki(tmp_path: Path) -> Pki:
    return Pki(tmp_path)


async def test_a_connection_with_tls_logs_no_error(pki: Pki, caplog: pytest.LogCaptureFixture) -> None:
    async with serving({"tls": pki.files("certificate_file", "key_file")}) as process:
        assert (await process.get("/healthz", tls=pki.client())).status == 200
    assert [record.getMessage() for record in caplog.records if record.levelname == "ERROR"] == []


async def test_other_machines_use_the_certificate_of_the_api(pki: Pki) -> None:
    tls = pki.files("certificate_file", "key_file")
    async with serving(REMOTE, tls=tls, tokens=TOKENS) as process:
        assert process.server.address.startswith("https://127.0.0.2:")
        response = await process.post("EngineService/GetEngine", tls=pki.client(), Authorization=BEARER)
        assert response.status == 200
        assert (await process.get("/metrics", tls=pki.client())).status == 401
        with pytest.raises(OSError, match=r"closed connection|reset|aborted"):
            await process.get("/healthz")
    async with serving(tls=tls, tokens=TOKENS) as process:
        assert process.server.address.startswith("http://127.0.0.1:")


async def test_a_certificate_is_read_again_when_it_changes(pki: Pki, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO")
    first = pki.client()
    async with serving({"tls": pki.files("certificate_file", "key_file")}) as process:
        assert (await process.get("/healthz", tls=first)).status == 200
        pki.authority = Authority("the next one")
        pki.renew()
        assert (await process.get("/healthz", tls=pki.client())).status == 200
        with pytest.raises(ssl.SSLCertVerificationError):
            await process.get("/healthz", tls=first)
        (pki.directory / "http.key").write_text("no key")
        assert (await process.get("/healthz", tls=pki.client())).status == 200
        assert "cannot load the new certificate, so the previous one stays in use: http.tls.key_file" in caplog.text


@needs_prometheus
async def test_prometheus_scrapes_with_the_configuration_of_the_documentation(pki: Pki, tmp_path: Path) -> None:
    page = (Path(__file__).parents[4] / "docs/operations/monitoring.md").read_text()
    documented = re.findall(r"```yaml\n(.*?)```", page, re.DOTALL)[0]
    (tmp_path / "token").write_text(TOKEN)
    documented = documented.replace("/etc/prometheus/clusterlink.token", str(tmp_path / "token"))
    documented = documented.replace("/etc/prometheus/clusterlink-ca.pem", str(tmp_path / "ca.pem"))
    (job,) = yaml.safe_load(documented)["scrape_configs"]
    options = {key: job[key] for key in job.keys() - {"job_name", "static_configs"}}

    def scrape(address: str) -> None:
        with scraping([address.removeprefix("https://")], tmp_path / "none.yaml", tmp_path, **options) as prometheus:
            wait_until(lambda: prometheus.query('up{job="clusterlink"} == 1'), "a successful scrape")

    async with serving(REMOTE, tls=pki.files("certificate_file", "key_file"), tokens=TOKENS) as process:
        await asyncio.to_thread(scrape, process.server.address)


async def test_certificates_of_clients(pki: Pki) -> None:
    listed = [{"name": "ci", "role": "operator"}]
    async with serving(REMOTE, tls=pki.files(), certificates=listed) as process:

        async def status(method: str, name: str, **headers: str) -> int:
            return (await process.post(method, tls=pki.client(name), **headers)).status

        assert await status("LinkService/PauseLink", "ci") == 200
        assert await status("LinkService/DeleteLink", "ci") == 403
        assert await status("LinkService/ListLinks", "stranger") == 401
        # A browser sends the certificate also for other websites.
        assert await status("LinkService/PauseLink", "ci", Origin="https://evil.example") == 403
        with pytest.raises(OSError, match=r"certificate required|reset|closed|EOF|aborted"):
            await status("LinkService/ListLinks", "")


def test_a_certificate_that_cannot_be_used_is_refused_by_key(pki: Pki) -> None:
    (pki.directory / "http.key").unlink()
    for sections, key in (({"http": {"tls": pki.files()}}, "http.tls"), ({"api": {"tls": pki.files()}}, "api.tls")):
        settings: Any = {"api": {"tokens": TOKENS}, "http": REMOTE}
        merged = {name: {**settings[name], **sections.get(name, {})} for name in settings}
        with pytest.raises(SettingsError, match=rf"^{key}\.key_file: "):
            _server(merged)


def _server(sections: dict[str, Any]) -> WebServer:
    settings = Settings.model_validate({"local_cluster": {"bootstrap_servers": "broker:9092"}, **sections})

    async def app(*_: object) -> None:
        """Serve nothing."""

    return site.web_server(settings, app)


async def test_scrapes_at_the_same_time_share_their_work() -> None:
    made, let_go = 0, asyncio.Event()

    async def make() -> str:
        nonlocal made
        made += 1
        await let_go.wait()
        return "text"

    shared = Shared(make)
    asking = [asyncio.create_task(shared.get()) for _ in range(5)]
    asyncio.get_running_loop().call_soon(let_go.set)
    assert {content.plain for content in await asyncio.gather(*asking)} == {b"text"}
    assert made == 1


async def test_the_status_has_the_role_of_its_caller() -> None:
    async with serving() as process:
        process.response = v1.Status(problem_count=1)
        assert (await process.post("EngineService/GetStatus")).json["role"] == "admin"
