"""SASL credentials: inline values for links, and optionally files for the engine's own settings."""

import re
from base64 import b64decode
from collections.abc import Mapping
from ipaddress import ip_address
from pathlib import Path
from typing import Self
from urllib.parse import urlsplit

from pydantic import ConfigDict, Field, ValidationInfo, field_validator, model_validator

from clusterlink_engine.base import decoding
from clusterlink_engine.security import pem
from clusterlink_engine.security.section import Section
from clusterlink_proto import stray_secrets
from clusterlink_proto.link.security import AWS_MSK_IAM, GSSAPI, OAUTHBEARER, SASL_MECHANISMS
from clusterlink_proto.link.table import FIELDS, SASL

# Characters that may be sent to a token endpoint. Control characters are not allowed, so a secret
# is a single line.
_PRINTABLE = re.compile(r"[\x20-\x7e\x80-\U0010ffff]*")
# RFC 7628 section 3.1. The name "auth" is reserved for the token itself.
_EXTENSION_NAME = re.compile(r"(?!auth$)[A-Za-z]+")
_EXTENSION_VALUE = re.compile(r"[\x20-\x7e]*")
_OWN_PARAMETERS = frozenset({"grant_type", "scope", "client_id", "client_secret"})

ROLE_ARN = re.compile(r"arn:aws[a-z-]*:iam::[0-9]{12}:role/[A-Za-z0-9+=,.@_/-]{1,600}")
# The region is part of the host name of the token service, which gets a request in the name of the engine.
_REGION = re.compile(r"[a-z]+(-[a-z]+)+-[0-9]+")
_KEYTAB_VERSIONS = (b"\x05\x01", b"\x05\x02")


class OAuth(Section):
    """OAuth 2.0 client credentials for a token endpoint (RFC 6749 section 4.4, KIP-768)."""

    token_endpoint_url: str = ""
    """URL of the token endpoint. It must use https, except for endpoints on the engine's machine
    (127.0.0.1, ::1, localhost). Redirects are not followed."""

    client_id: str = ""
    """Client id for the token endpoint."""

    client_secret: str = Field(default="", repr=False)
    """Client secret for the token endpoint. It is never printed."""

    scope: str = ""
    """Requested scopes, separated by spaces. By default the endpoint decides."""

    parameters: Mapping[str, str] = {}
    """Further parameters for the token endpoint, such as `audience` or `resource`. They are
    readable, so do not use them for secrets. Default: none."""

    extensions: Mapping[str, str] = {}
    """SASL extensions that brokers receive with the token (RFC 7628), such as `logicalCluster`. Default: none."""

    ca_pem: str = ""
    """Certificates (PEM) of the CAs that are trusted for the token endpoint. Default: those
    that the engine's machine trusts."""

    @field_validator("token_endpoint_url")
    @classmethod
    def _is_endpoint(cls, value: str) -> str:
        if not value:
            return value
        try:
            parts = urlsplit(value)
            host, _ = parts.hostname, parts.port
        except ValueError as error:
            # The text of the error can repeat a password, which `urlsplit` takes for the port.
            raise ValueError("the URL of the token endpoint is invalid; check its host and port") from error
        if parts.scheme not in ("https", "http") or not host or not value.isascii() or not value.isprintable():
            raise ValueError("the URL of the token endpoint is invalid; write it as https://HOST[:PORT]/PATH")
        if parts.username is not None or parts.fragment or " " in value:
            raise ValueError("the URL of the token endpoint must not contain a user name, a fragment or a space")
        if parts.scheme == "http" and not is_here(host):
            raise ValueError(
                "http would send the secret unencrypted; use https, except for an endpoint on the engine's machine"
            )
        return value

    @field_validator("client_id", "client_secret", "scope")
    @classmethod
    def _is_one_line(cls, value: str) -> str:
        if not _PRINTABLE.fullmatch(value):
            raise ValueError("the value contains a control character; remove it")
        return value

    @field_validator("parameters")
    @classmethod
    def _are_others(cls, value: Mapping[str, str]) -> Mapping[str, str]:
        if own := _OWN_PARAMETERS & value.keys():
            raise ValueError(f"`{min(own)}` cannot be set in `parameters`; use the setting of its own")
        return dict(sorted(value.items()))

    @field_validator("extensions")
    @classmethod
    def _are_extensions(cls, value: Mapping[str, str]) -> Mapping[str, str]:
        for name, text in value.items():
            if not _EXTENSION_NAME.fullmatch(name):
                raise ValueError(f'"{name[:40]}" is not a valid extension name; use letters only, and not "auth"')
            if not _EXTENSION_VALUE.fullmatch(text):
                raise ValueError(f"the value of {name} contains unsupported characters; use printable ASCII only")
        return dict(sorted(value.items()))

    @field_validator("ca_pem")
    @classmethod
    def _is_pem(cls, value: str) -> str:
        if value:
            pem.blocks(value.encode(), pem.CERTIFICATE)
        return value

    @model_validator(mode="after")
    def _is_whole(self) -> Self:
        self._check()
        return self

    def _check(self) -> None:
        for name in ("token_endpoint_url", "client_id", "client_secret"):
            if not getattr(self, name):
                raise ValueError(f"{name} is required for oauth")

    def secret(self) -> str:
        """Return the client secret. If it is in a file, the file is read now.

        Raises:
            ValueError: The file is unreadable.
        """
        return self.client_secret

    def trusted_cas(self) -> pem.Pems:
        """Return the trusted CAs. If they are in a file, the file is read now.

        Raises:
            ValueError: The file is unreadable or not in PEM format.
        """
        return pem.Pems(ca=self.ca_pem)


class OAuthFiles(OAuth):
    """OAuth 2.0 client credentials with optional files. Changed files are reloaded when a token is needed."""

    client_secret_file: Path | None = None
    """File that replaces `client_secret`."""

    ca_file: Path | None = None
    """File that replaces `ca_pem`."""

    token_file: Path | None = None
    """File with a token that another program renews. It replaces the token endpoint."""

    def _check(self) -> None:
        if self.token_file is not None:
            others = ("token_endpoint_url", "client_id", "client_secret", "client_secret_file", "scope", "parameters")
            if given := [name for name in (*others, "ca_pem", "ca_file") if getattr(self, name)]:
                raise ValueError(f"set token_file or {given[0]}, not both")
            return
        if self.client_secret_file is None:
            if not self.token_endpoint_url and not self.client_id:
                raise ValueError("set token_file, or token_endpoint_url, client_id and client_secret")
            super()._check()
        elif self.client_secret:
            raise ValueError("set client_secret or client_secret_file, not both")
        elif not self.token_endpoint_url or not self.client_id:
            raise ValueError("token_endpoint_url and client_id are required for oauth")
        if self.ca_file is not None and self.ca_pem:
            raise ValueError("set ca_pem or ca_file, not both")
        self.secret()
        self.trusted_cas()

    def secret(self) -> str:
        """Return the client secret."""
        return (
            super().secret()
            if self.client_secret_file is None
            else secret_in("client_secret_file", self.client_secret_file)
        )

    def trusted_cas(self) -> pem.Pems:
        """Return the trusted CAs."""
        if self.ca_file is None:
            return super().trusted_cas()
        try:
            return pem.Pems(ca=pem.blocks(self.ca_file.read_bytes(), pem.CERTIFICATE))
        except OSError as error:
            raise ValueError(f"ca_file: {self.ca_file} cannot be read: {error.strerror}") from error
        except ValueError as error:
            raise ValueError(f"ca_file: {self.ca_file}: {error}") from error


class Sasl(Section):
    """SASL mechanism and credentials."""

    model_config = ConfigDict(validate_default=True)  # A missing field can be an error.

    mechanism: str
    """PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, AWS_MSK_IAM or GSSAPI (Kerberos). PLAIN sends
    the password, and OAUTHBEARER the token, in clear text, so use them only with TLS."""

    aws_role_arn: str = ""
    """For AWS_MSK_IAM, a role that the AWS identity of the engine's machine assumes. It replaces
    `username` and `password`. Default: none."""

    username: str = ""
    """User name for PLAIN and SCRAM, the id of an access key for AWS_MSK_IAM, or the principal for GSSAPI."""

    password: str = Field(default="", repr=False)
    """Password of the user, or the secret of the access key for AWS_MSK_IAM. It is never printed."""

    oauth: OAuth | None = None
    """Source of the tokens for OAUTHBEARER."""

    aws_region: str = Field(default="", pattern=r"^([a-z0-9-]{1,40})?$")
    """AWS region of the cluster for AWS_MSK_IAM, such as eu-central-1."""

    keytab: str = Field(default="", repr=False)
    """Content of the principal's keytab for GSSAPI, in base64. It is never printed."""

    kerberos_service_name: str = Field(default="", pattern=r"^[A-Za-z0-9._-]{0,100}$")
    """First part of the brokers' principals for GSSAPI. Default: kafka."""

    @field_validator("mechanism")
    @classmethod
    def _is_known(cls, value: str) -> str:
        if value not in SASL_MECHANISMS:
            raise ValueError(f'the SASL mechanism "{value[:40]}" is unknown; use one of {", ".join(SASL_MECHANISMS)}')
        return value

    @field_validator(*(field.name for field in SASL if field.used_with))
    @classmethod
    def _fits_mechanism(cls, value: object, info: ValidationInfo) -> object:
        """Check a field against the mechanism, and against the fields before it that could replace it."""
        name, mechanism = str(info.field_name), info.data.get("mechanism", "")
        other = next((field.name for field in SASL if name in field.replaces and info.data.get(field.name)), None)
        if other is not None:
            if value:
                raise ValueError(f"{name} cannot be used with {other}; remove one of them")
        elif mechanism:
            field = FIELDS[f"remote_cluster.sasl.{name}"]
            if value and not field.fits(mechanism):
                raise ValueError(f"{name} cannot be used with {mechanism}; remove it")
            if not value and mechanism in field.needed_by and not cls._may_lack(name, mechanism):
                raise ValueError(f"{name} is required for {mechanism}")
        return value

    @field_validator("aws_role_arn")
    @classmethod
    def _is_role(cls, value: str) -> str:
        if value and not ROLE_ARN.fullmatch(value):
            raise ValueError("the value is not the ARN of a role; write it as arn:aws:iam::ACCOUNT:role/NAME")
        return value

    @field_validator("aws_region")
    @classmethod
    def _is_region(cls, value: str, info: ValidationInfo) -> str:
        if info.data.get("aws_role_arn") and not _REGION.fullmatch(value):
            raise ValueError(f'"{value}" is not an AWS region; use a name such as eu-central-1')
        return value

    @field_validator("username")
    @classmethod
    def _is_principal(cls, value: str, info: ValidationInfo) -> str:
        if info.data.get("mechanism") == GSSAPI and not value.isprintable():
            raise ValueError("the principal contains a control character; remove it")
        return value

    @field_validator("keytab")
    @classmethod
    def _is_keytab(cls, value: str) -> str:
        if value:
            _decoded_keytab(value)
        return value

    @classmethod
    def _may_lack(cls, name: str, mechanism: str) -> bool:  # noqa: ARG003 - for subclasses
        """Return whether a field that the mechanism needs can come from elsewhere."""
        return False

    @property
    def uses_tokens(self) -> bool:
        """Whether the mechanism authenticates with tokens."""
        return self.mechanism in (OAUTHBEARER, AWS_MSK_IAM)

    @property
    def principal(self) -> str:
        """Name of the authenticated user for messages. Empty if only the token contains it."""
        if self.mechanism == OAUTHBEARER and self.oauth is not None:
            return stray_secrets.hide_in_value(self.oauth.client_id)
        return stray_secrets.hide_in_value(self.username) or self.aws_role_arn

    def secret(self) -> str:
        """Return the password. If it is in a file, the file is read now.

        Raises:
            ValueError: The file is unreadable.
        """
        return self.password

    def keytab_bytes(self) -> bytes:
        """Return the keytab. If it is in a file, the file is read now.

        Raises:
            ValueError: The file is unreadable, or is not a keytab.
        """
        return _decoded_keytab(self.keytab)


class LocalSasl(Sasl):
    """SASL credentials for the local cluster."""

    password_file: Path | None = None
    """File that contains only the password, and replaces `password`. It is read again for each new
    connection and each re-authentication."""

    keytab_file: Path | None = None
    """File that replaces `keytab`. It is read again for each new connection and each re-authentication."""

    oauth: OAuthFiles | None = None
    """Source of the tokens for OAUTHBEARER."""

    @classmethod
    def _may_lack(cls, name: str, mechanism: str) -> bool:
        # Only the operator may use the AWS identity of the machine, so links need an access key or
        # an allowed role.
        return name in ("password", "keytab") or (name, mechanism) == ("username", AWS_MSK_IAM)

    @model_validator(mode="after")
    def _has_one_keytab(self) -> Self:
        if self.mechanism == GSSAPI:
            if bool(self.keytab) == (self.keytab_file is not None):
                raise ValueError("set either keytab or keytab_file for GSSAPI")
            self.keytab_bytes()
        elif self.keytab_file is not None:
            raise ValueError(f"keytab_file cannot be used with {self.mechanism}; remove it")
        return self

    @model_validator(mode="after")
    def _has_one_password(self) -> Self:
        if self.password_file is not None and self.password:
            raise ValueError("set password or password_file, not both")
        if self.password_file is not None and self.mechanism in (OAUTHBEARER, GSSAPI):
            raise ValueError(f"password_file cannot be used with {self.mechanism}; remove it")
        has_password = bool(self.password) or self.password_file is not None
        if has_password != bool(self.username) and self.mechanism != GSSAPI:
            raise ValueError(
                f"{'username' if has_password else 'password or password_file'} is required for {self.mechanism}"
            )
        self.secret()
        return self

    def secret(self) -> str:
        """Return the password."""
        return super().secret() if self.password_file is None else secret_in("password_file", self.password_file)

    def keytab_bytes(self) -> bytes:
        """Return the keytab."""
        if self.keytab_file is None:
            return super().keytab_bytes()
        try:
            content = self.keytab_file.read_bytes()
        except OSError as error:
            raise ValueError(f"keytab_file: {self.keytab_file} cannot be read: {error.strerror}") from error
        if not content.startswith(_KEYTAB_VERSIONS):
            raise ValueError(f"keytab_file: {self.keytab_file} is not a keytab")
        return content


def _decoded_keytab(text: str) -> bytes:
    try:
        content = b64decode("".join(text.split()), validate=True)
    except ValueError:
        content = b""
    if not content.startswith(_KEYTAB_VERSIONS):
        raise ValueError("the value is not a keytab in base64; set the content of the file, not its name")
    return content


def secret_in(name: str, path: Path) -> str:
    """Return the only line of a file, without its line break.

    Raises:
        ValueError: The file is unreadable, empty, or has several lines.
    """
    try:
        text = decoding.decode(path.read_bytes()).rstrip("\n")
    except OSError as error:
        raise ValueError(f"{name}: {path} cannot be read: {error.strerror}") from error
    except ValueError as error:
        raise ValueError(f"{name}: {path} cannot be read: {error}") from error
    if not text or not _PRINTABLE.fullmatch(text):
        raise ValueError(f"{name}: {path} must contain exactly one line of text")
    return text


def is_here(host: str) -> bool:
    """Return whether a host is the loopback interface."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
