"""TLS certificates of the engine's servers and of their callers, reloaded when the files change."""

import logging
import ssl
from pathlib import Path
from typing import Any

import grpc

from clusterlink_engine.base.decoding import decode
from clusterlink_engine.security.pem import as_file
from clusterlink_engine.settings import ApiTls, PeerTls, SettingsError

log = logging.getLogger(__name__)


class Certificates:
    """Certificate, private key and trusted CAs, as the files contain them."""

    def __init__(self, tls: ApiTls | PeerTls, section: str) -> None:
        """Read the files.

        Args:
            tls: Settings that name the files.
            section: Section of these settings, for error messages.

        Raises:
            SettingsError: A file is invalid. The message names it.
        """
        self._section = section
        self._certificate, self._key = tls.certificate_file, tls.key_file
        if isinstance(tls, ApiTls):
            self._ca_setting, self._ca_file = "client_ca_file", tls.client_ca_file
        else:
            self._ca_setting, self._ca_file = "ca_file", tls.ca_file
        self._stamp = self.stamp()
        self._pair, self._trusted, self._context = self._read()

    def for_server(self) -> grpc.ServerCredentials:
        """Return server credentials that check for changed files at each new connection.

        If CAs are configured, every client must present a certificate.
        """
        changed: Any = self._changed  # The type stubs do not allow the callback to return None.
        first = grpc.ssl_server_certificate_configuration([self._pair], self._trusted)
        return grpc.dynamic_ssl_server_credentials(first, changed, self._ca_file is not None)

    def server_context(self) -> ssl.SSLContext:
        """Return the context for the next connection to a server that does not use gRPC, from the current files.

        If CAs are configured, every client must present a certificate.
        """
        self._reload()
        return self._context

    def for_client(self) -> grpc.ChannelCredentials:
        """Return client credentials with the same certificate, read from the current files.

        Raises:
            SettingsError: A file is invalid.
        """
        (key, certificate), ca_pem, _ = self._read()
        return grpc.ssl_channel_credentials(ca_pem, key, certificate)

    def stamp(self) -> tuple[object, ...]:
        """Return a value that changes when one of the files changes."""
        found: list[object] = []
        for file in (self._certificate, self._key, self._ca_file):
            try:
                status = file.stat() if file is not None else None
            except OSError:
                status = None
            found.append(status and (status.st_mtime_ns, status.st_size, status.st_ino))
        return tuple(found)

    def _changed(self) -> grpc.ServerCertificateConfiguration | None:
        """Return the new certificates, or None if the files have not changed. gRPC calls this in its own threads."""
        return grpc.ssl_server_certificate_configuration([self._pair], self._trusted) if self._reload() else None

    def _reload(self) -> bool:
        """Read the files again if they have changed, and return whether there are new certificates."""
        stamp = self.stamp()
        if stamp == self._stamp:
            return False
        self._stamp = stamp
        try:
            self._pair, self._trusted, self._context = self._read()
        except SettingsError as error:
            log.warning("cannot load the new certificate, so the previous one stays in use: %s", error)
            return False
        log.info("loaded a new certificate from %s", self._certificate)
        return True

    def _read(self) -> tuple[tuple[bytes, bytes], bytes | None, ssl.SSLContext]:
        certificate = self._read_file("certificate_file", self._certificate)
        key = self._read_file("key_file", self._key)
        ca_pem = None
        # gRPC accepts any content, and each connection would then fail without an error message.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        try:
            with as_file(certificate) as certificate_path, as_file(key) as key_path:
                context.load_cert_chain(certificate_path, key_path, password=lambda: "")
        except (ssl.SSLError, OSError) as error:
            raise SettingsError(
                f"{self._section}.key_file: {self._key} does not fit {self._certificate}; both must be in PEM "
                f"format, and the key must be unencrypted: {error}"
            ) from error
        if self._ca_file is not None:
            ca_pem = self._read_file(self._ca_setting, self._ca_file)
            try:
                context.load_verify_locations(cadata=ca_pem.decode("ascii", errors="replace"))
            except (ssl.SSLError, ValueError) as error:
                text = f"{self._section}.{self._ca_setting}: {self._ca_file} is not a valid PEM file: {error}"
                raise SettingsError(text) from error
            context.verify_mode = ssl.CERT_REQUIRED
        return (key, certificate), ca_pem, context

    def _read_file(self, key: str, file: Path) -> bytes:
        try:
            return decode(file.read_bytes()).encode()
        except OSError as error:
            raise SettingsError(f"{self._section}.{key}: {file} cannot be read: {error.strerror}") from error
        except ValueError as error:
            raise SettingsError(f"{self._section}.{key}: {file} is not a valid PEM file: {error}") from error
