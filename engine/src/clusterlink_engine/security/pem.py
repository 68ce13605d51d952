"""Certificates and keys in PEM format. For other formats, the error contains the command that converts them."""

import os
import re
import ssl
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from clusterlink_engine.base.decoding import decode

CERTIFICATE = "CERTIFICATE"
PRIVATE_KEY = "PRIVATE KEY"

_BEGIN, _END, _DASHES = b"-----BEGIN ", b"-----END ", b"-----"
_LABEL = re.compile(rb"[A-Z0-9 ]+")
_ENCRYPTED = re.compile(rb"BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED")

# First bytes of other formats, in binary form and in base64.
_JKS = (b"\xfe\xed\xfe\xed", b"/u3+7Q")
_DER = (b"\x30\x82", b"\x30\x80", b"MII", b"MIA")

FROM_PKCS12 = "openssl pkcs12 -in store.p12 -nodes -out store.pem"
FROM_JKS = (
    f"keytool -importkeystore -srckeystore store.jks -destkeystore store.p12 -deststoretype PKCS12 && {FROM_PKCS12}"
)
_DECRYPT = "openssl pkey -in key.pem -out decrypted.pem"


@dataclass(frozen=True, slots=True)
class Pems:
    """PEM texts for a TLS client: trusted CAs, client certificate and its private key. Each may be empty."""

    ca: str = ""
    certificate: str = ""
    key: str = field(default="", repr=False)


def blocks(data: bytes, label: str) -> str:
    """Return the PEM blocks of one kind. A file may contain the certificate and the key together.

    Args:
        data: Content of a file or field.
        label: CERTIFICATE or PRIVATE_KEY.

    Raises:
        ValueError: There is no such block. The message contains the command that creates one.
    """
    with suppress(ValueError):  # What is not text gets the error for its format below.
        data = decode(data).encode()
    found = [block for name, block in _blocks(data) if name.endswith(label.encode())]
    if label == PRIVATE_KEY and is_encrypted(data):
        raise ValueError(f"the private key is encrypted; decrypt it, for example with: {_DECRYPT}")
    if found:
        return "".join(block.decode("ascii", "replace") + "\n" for block in found)
    if data.startswith(_JKS):
        raise ValueError(f"this is a JKS store, but PEM is required; convert it with: {FROM_JKS}")
    if data.startswith(_DER):
        raise ValueError(f"this is a PKCS#12 store or DER, but PEM is required; convert a store with: {FROM_PKCS12}")
    raise ValueError(f"it contains no PEM block of type {label}")


def certificates(data: bytes) -> list[bytes]:
    """Return each certificate of a PEM text."""
    return [block for label, block in _blocks(data) if label == CERTIFICATE.encode()]


def is_complete(data: bytes) -> bool:
    """Return whether a file has PEM blocks, and none of them is cut off."""
    return 0 < data.count(_BEGIN) == len(list(_blocks(data))) and not _BEGIN.startswith(data.split()[-1])


def is_encrypted(data: bytes) -> bool:
    """Return whether a PEM text has an encrypted key."""
    return _ENCRYPTED.search(data) is not None


def _blocks(data: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Yield label and text of each PEM block (RFC 7468).

    A caller of the API provides the text, so the time must be linear in its size. Each part between
    two BEGIN lines is searched once. A regular expression with a back-reference would search the
    rest of the text each time.
    """
    for part in data.split(_BEGIN)[1:]:
        label, dashes, body = part.partition(_DASHES)
        end = _END + label + _DASHES
        size = body.find(end)
        if dashes and size >= 0 and _LABEL.fullmatch(label):
            yield label, b"".join((_BEGIN, label, _DASHES, body[:size], end))


def client_context(pems: Pems, *, accept_any_server_name: bool) -> ssl.SSLContext:
    """Create the TLS context of a client, with TLS 1.2 or newer. The server's certificate is always verified.

    This can take 100 ms, mostly to load the CAs of the machine. It does not hold Python's
    global interpreter lock, so call it in a thread if the event loop has other work.

    Raises:
        ValueError: A text is not a certificate or key, or the key belongs to a different
            certificate.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.check_hostname = not accept_any_server_name
    # As in Java clients, every trusted certificate ends a chain: also an intermediate CA, or that of the server.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    try:
        if pems.ca:
            with as_file(pems.ca.encode()) as path:  # Loading from a text would hold the global interpreter lock.
                context.load_verify_locations(path)
        else:
            context.load_default_certs()
    except (ssl.SSLError, ValueError) as error:
        raise ValueError(f"cannot read the CA certificates: {_reason(error)}") from error
    if pems.certificate:
        try:
            with as_file((pems.certificate + pems.key).encode()) as path:
                context.load_cert_chain(path)
        except (ssl.SSLError, ValueError) as error:
            raise ValueError(f"cannot use the certificate with its key: {_reason(error)}") from error
    return context


def _reason(error: ssl.SSLError | ValueError) -> str:
    known = getattr(error, "reason", None)
    if known == "KEY_VALUES_MISMATCH":
        return "the key belongs to a different certificate"
    return known.lower().replace("_", " ") if known else "the content is not valid"


@contextmanager
def as_file(content: bytes) -> Iterator[str]:
    """Provide bytes as a file, because OpenSSL and Kerberos read keys only from files. It is in memory if possible."""
    if hasattr(os, "memfd_create"):
        with os.fdopen(os.memfd_create("pem"), "wb") as file:
            file.write(content)
            file.flush()
            yield f"/dev/fd/{file.fileno()}"
    else:
        with tempfile.NamedTemporaryFile("wb") as named:
            named.write(content)
            named.flush()
            yield named.name
