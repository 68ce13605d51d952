"""Security settings for the connections to one cluster, used by the engine's own protocol code and by the libraries."""

from pathlib import Path
from typing import Literal, Self

from pydantic import Field, ValidationInfo, field_validator, model_validator

from clusterlink_engine.security import pem
from clusterlink_engine.security.proxy import Proxy
from clusterlink_engine.security.sasl import Sasl
from clusterlink_engine.security.section import Section

# Parts of a TLS identity, by the beginning of the names of their fields.
_PARTS = {"ca": pem.CERTIFICATE, "certificate": pem.CERTIFICATE, "key": pem.PRIVATE_KEY}

# Names of certificate files in a directory. A Secret of Strimzi also has a PKCS#12 store and its password.
_CERTIFICATE_SUFFIXES = (".crt", ".pem")


class Tls(Section):
    """TLS certificates as PEM texts. Connections use TLS 1.2 or newer."""

    ca_pem: str = ""
    """Certificates of the trusted CAs. Default: those that the engine's machine trusts."""

    certificate_pem: str = ""
    """Client certificate of the engine, for brokers that require one (mTLS), followed by the
    intermediate certificates. Default: none."""

    key_pem: str = Field(default="", repr=False)
    """Private key of the client certificate, unencrypted. It is never printed."""

    accept_any_server_name: bool = False
    """Whether to accept a broker's certificate that was issued for a different host name. Default
    false, because otherwise the owner of any certificate of a trusted CA could impersonate a
    broker."""

    @field_validator("ca_pem", "certificate_pem", "key_pem")
    @classmethod
    def _is_pem(cls, value: str, info: ValidationInfo) -> str:
        label = _PARTS[str(info.field_name).removesuffix("_pem")]
        if value:
            pem.blocks(value.encode(), label)
        return value

    @model_validator(mode="after")
    def _is_whole(self) -> Self:
        if self._is_given("certificate") != self._is_given("key"):
            raise ValueError("a certificate and its key must be set together")
        return self

    def pems(self) -> pem.Pems:
        """Return the certificates and the key.

        Raises:
            ValueError: A text is not in PEM format.
        """
        return pem.Pems(**{part: self._text(part) for part in _PARTS})

    @property
    def has_certificate(self) -> bool:
        """Whether a client certificate is set."""
        return self._is_given("certificate")

    def _is_given(self, part: str) -> bool:
        return bool(getattr(self, f"{part}_pem"))

    def _text(self, part: str) -> str:
        text: str = getattr(self, f"{part}_pem")
        return pem.blocks(text.encode(), _PARTS[part]) if text else ""


class TlsFiles(Tls):
    """TLS certificates as PEM texts or files. Changed files are reloaded for new connections."""

    ca_file: Path | None = None
    """File that replaces `ca_pem`, or a directory. In a directory, all files count that end with
    `.crt` or `.pem`, so a CA can be replaced without an interruption."""

    certificate_file: Path | None = None
    """File that replaces `certificate_pem`."""

    key_file: Path | None = None
    """File that replaces `key_pem`."""

    @model_validator(mode="after")
    def _is_usable(self) -> Self:
        for part in _PARTS:
            if self._file(part) is not None and getattr(self, f"{part}_pem"):
                raise ValueError(f"set {part}_pem or {part}_file, not both")
        pem.client_context(self.pems(), accept_any_server_name=self.accept_any_server_name)
        return self

    def _is_given(self, part: str) -> bool:
        return self._file(part) is not None or super()._is_given(part)

    def _file(self, part: str) -> Path | None:
        path: Path | None = getattr(self, f"{part}_file")
        return path

    def _text(self, part: str) -> str:
        path = self._file(part)
        if path is None:
            return super()._text(part)
        try:
            return pem.blocks(content_of(path) if part == "ca" else path.read_bytes(), _PARTS[part])
        except OSError as error:
            raise ValueError(f"{part}_file: {path} cannot be read: {error.strerror}") from error
        except ValueError as error:
            raise ValueError(f"{part}_file: {path}: {error}") from error


def content_of(path: Path) -> bytes:
    """Return the content of a file, or of all certificate files in a directory."""
    if not path.is_dir():
        return path.read_bytes()
    files = sorted(file for file in path.iterdir() if file.suffix in _CERTIFICATE_SUFFIXES)
    if not files:
        raise ValueError(f"the directory has no file that ends with {' or '.join(_CERTIFICATE_SUFFIXES)}")
    return b"\n".join(file.read_bytes() for file in files)


class Security(Section):
    """Encryption and authentication of the connections to one cluster."""

    security_protocol: Literal["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"] = "PLAINTEXT"
    """Security protocol. PLAINTEXT has neither encryption nor authentication. SSL encrypts, and
    authenticates with a client certificate if one is set. SASL_PLAINTEXT authenticates without
    encryption. SASL_SSL encrypts and authenticates."""

    sasl: Sasl | None = None
    """Credentials. Required for SASL_PLAINTEXT and SASL_SSL, and not allowed for other protocols."""

    tls: Tls | None = None
    """TLS certificates, for SSL and SASL_SSL only. By default the engine trusts the CAs of its machine
    and presents no client certificate."""

    @property
    def uses_iam(self) -> bool:
        """Whether policies of AWS grant the permissions, and not ACLs."""
        return self.sasl is not None and self.sasl.mechanism == "AWS_MSK_IAM"

    @property
    def uses_tls(self) -> bool:
        """Whether connections are encrypted."""
        return self.security_protocol.endswith("SSL")

    @property
    def via(self) -> Proxy | None:
        """Proxy through which the cluster is reached. Only links have one."""
        return None

    @model_validator(mode="after")
    def _fits(self) -> Self:
        if (self.sasl is not None) != self.security_protocol.startswith("SASL_"):
            raise ValueError(
                f"sasl requires the security_protocol SASL_SSL or SASL_PLAINTEXT, not {self.security_protocol}"
                if self.sasl is not None
                else f"security_protocol {self.security_protocol} requires credentials; set sasl"
            )
        if self.tls is not None and not self.uses_tls:
            raise ValueError(f"tls requires the security_protocol SSL or SASL_SSL, not {self.security_protocol}")
        return self


class RemoteSecurity(Security):
    """Security settings of a link that has a proxy."""

    proxy: Proxy

    @property
    def via(self) -> Proxy | None:
        """Proxy through which the cluster is reached."""
        return self.proxy
