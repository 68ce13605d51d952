"""AWS roles, against a token service on loopback. The metadata service is disabled for all tests."""

import os
import threading
from base64 import urlsafe_b64decode
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pytest

from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.model.links import LinkSpec, RemoteCluster
from clusterlink_engine.model.specs import check_link
from clusterlink_engine.security import msk_iam
from clusterlink_engine.security.oauth_client import TokenError
from clusterlink_engine.security.sasl import LocalSasl, Sasl
from clusterlink_engine.security.tokens import source_of
from clusterlink_engine.settings import Limits

ROLE, DENIED = "arn:aws:iam::111122223333:role/mirror", "arn:aws:iam::111122223333:role/denied"
_CREDENTIALS = (
    "<Credentials><AccessKeyId>ASIAOFTHEROLE0000</AccessKeyId><SecretAccessKey>hidden</SecretAccessKey>"
    "<SessionToken>session</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration></Credentials>"
)
Requests = list[dict[str, str]]


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Requests]:
    """Run the token service, give the machine an identity, and provide the requests."""
    requests: Requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            fields = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
            requests.append({**fields, "by": self.headers.get("Authorization", "")})
            action, is_denied = fields["Action"], fields["RoleArn"] == DENIED
            granted = f"<{action}Response><{action}Result>{_CREDENTIALS}</{action}Result></{action}Response>"
            refusal = "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>"
            self.send_response_only(403 if is_denied else 200)
            self.end_headers()
            self.wfile.write((refusal if is_denied else granted).encode())

    assert os.environ["AWS_EC2_METADATA_DISABLED"] == "true"
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        for name, value in {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{server.server_port}",
            "AWS_CONFIG_FILE": str(tmp_path / "config"),
            "AWS_SHARED_CREDENTIALS_FILE": str(tmp_path / "none"),
            "AWS_ACCESS_KEY_ID": "AKIAMACHINE",
            "AWS_SECRET_ACCESS_KEY": "hidden",
            "AWS_DEFAULT_REGION": "eu-central-1",
            "no_proxy": "127.0.0.1",
        }.items():
            monkeypatch.setenv(name, value)
        yield requests
        server.shutdown()
    msk_iam.allow_for_links([])


def _role(arn: str = ROLE, kind: type[Sasl] = Sasl) -> Sasl:
    return kind(mechanism="AWS_MSK_IAM", aws_region="eu-central-1", aws_role_arn=arn)


def test_a_token_is_signed_by_the_role(asked: Requests) -> None:
    msk_iam.allow_for_links([ROLE])
    token = source_of(_role()).token_now().value
    fields = dict(parse_qsl(urlsplit(urlsafe_b64decode(token + "==").decode()).query))
    assert fields["X-Amz-Credential"].startswith("ASIAOFTHEROLE0000/")
    assert fields["X-Amz-Security-Token"] == "session"
    (request,) = asked
    assert (request["RoleArn"], request["RoleSessionName"]) == (ROLE, "clusterlink")
    assert "Credential=AKIAMACHINE/" in request["by"]


def test_a_stored_link_loses_a_role_that_is_not_listed(asked: Requests) -> None:
    arn = f"{ROLE}-unlisted"
    msk_iam.allow_for_links([ROLE])
    with pytest.raises(TokenError, match=r"limits\.aws_role_arns"):
        source_of(_role(arn)).token_now()
    assert not asked
    assert source_of(_role(arn, LocalSasl)).token_now()


def test_a_request_may_name_only_listed_roles() -> None:
    remote = RemoteCluster(bootstrap_servers=("a:1",), security_protocol="SASL_SSL", sasl=_role())
    spec = LinkSpec(name="link", remote=remote)
    check_link(spec, Limits(aws_role_arns=(ROLE,)))
    with pytest.raises(InvalidArgumentError, match=r"limits\.aws_role_arns"):
        check_link(spec, Limits(aws_role_arns=(DENIED,)))


def test_a_refusal_names_the_role(asked: Requests) -> None:
    with pytest.raises(TokenError, match=r"role/denied \(AccessDenied\)") as caught:
        msk_iam.sign("eu-central-1", "", "", DENIED)
    assert not caught.value.is_passing


@pytest.mark.parametrize("name", ["", "chosen"])
@pytest.mark.parametrize("identity", ["web", "profile"])
def test_the_session_of_the_machine_has_a_stable_name(
    asked: Requests, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, identity: str, name: str
) -> None:
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    if name:
        monkeypatch.setenv("AWS_ROLE_SESSION_NAME", name)
    if identity == "web":
        (tmp_path / "token").write_text("of-the-pod")
        monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "token"))
        monkeypatch.setenv("AWS_ROLE_ARN", ROLE)
    else:
        keys = "aws_access_key_id = AKIAPROFILE\naws_secret_access_key = hidden"
        (tmp_path / "config").write_text(f"[default]\nrole_arn = {ROLE}\nsource_profile = a\n[profile a]\n{keys}\n")
    msk_iam.sign("eu-central-1", "", "")
    assert [request["RoleSessionName"] for request in asked] == [name or "clusterlink"]


@pytest.mark.parametrize(
    ("more", "said"),
    [
        ({"aws_role_arn": "arn:aws:iam::111122223333:role/*"}, "not the ARN of a role"),
        ({"username": "AKIA"}, "username cannot be used with aws_role_arn"),
        ({"aws_region": "s3"}, "not an AWS region"),
        ({"mechanism": "PLAIN"}, "aws_role_arn cannot be used with PLAIN"),
    ],
)
def test_invalid_roles(more: dict[str, str], said: str) -> None:
    with pytest.raises(ValueError, match=said):
        Sasl.model_validate({**_role().model_dump(), **more})
