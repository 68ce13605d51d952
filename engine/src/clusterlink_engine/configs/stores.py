"""Trust stores and key stores in PEM, PKCS#12 and JKS, as PEM texts. Pure.

The format is recognized by the content, because Java also reads a store whose declared type is the other one.
"""

import re
import warnings
from collections.abc import Iterable

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, pkcs12

from clusterlink_engine.configs import jks
from clusterlink_engine.security import pem

_PEM = b"-----BEGIN "
_BLOCK = re.compile(r"(-----BEGIN [A-Z0-9 ]++-----)([A-Za-z0-9+/=\s]++)(-----END [A-Z0-9 ]++-----)")
_LINE = 64


def trusted(data: bytes, password: str) -> str:
    """Return the certificates of a trust store.

    Raises:
        ValueError: It is not a store, has no certificate, or the password is wrong.
    """
    if data.startswith(jks.MAGIC):
        found = _certificates(x509.load_der_x509_certificate(entry.chain[0]) for entry in jks.entries(data, password))
    elif _PEM in data:
        found = pem.blocks(data, pem.CERTIFICATE)
    else:
        try:
            found = _certificates([x509.load_der_x509_certificate(data)])
        except ValueError:
            store = _pkcs12(data, password)
            found = _certificates(
                entry.certificate for entry in (store.cert, *store.additional_certs) if entry is not None
            )
    if not found:
        raise ValueError("the store has no certificate")
    return found


def identity(data: bytes, password: str, key_password: str) -> tuple[str, str]:
    """Return the chain of certificates and the unencrypted key of a key store.

    Raises:
        ValueError: It is not a store, has not exactly one key, or a password is wrong.
    """
    if data.startswith(jks.MAGIC):
        keys = [entry for entry in jks.entries(data, password) if entry.protected_key]
        if len(keys) != 1:
            raise ValueError(f"the store has {len(keys)} private keys; use a store with exactly one")
        key = serialization.load_der_private_key(jks.recover(keys[0].protected_key, key_password or password), None)
        return _certificates(map(x509.load_der_x509_certificate, keys[0].chain)), _unencrypted(key)
    if _PEM in data:
        return pem.blocks(data, pem.CERTIFICATE), private_key(data, key_password or password)
    store = _pkcs12(data, password or key_password)
    if store.key is None or store.cert is None:
        raise ValueError("the store has no private key with a certificate; it may be the trust store")
    others = [entry.certificate for entry in store.additional_certs]
    return _certificates(_chain(store.cert.certificate, others)), _unencrypted(store.key)


def private_key(data: bytes, password: str) -> str:
    """Return the key in a PEM text, unencrypted.

    Raises:
        ValueError: There is no key, or the password is missing or wrong.
    """
    if not pem.is_encrypted(data):
        return pem.blocks(data, pem.PRIVATE_KEY)
    if not password:
        raise ValueError("the private key is encrypted; set ssl.key.password")
    try:
        return _unencrypted(serialization.load_pem_private_key(data, password.encode()))
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise ValueError("the private key cannot be decrypted; check ssl.key.password") from error


def with_line_breaks(text: str) -> str:
    """Return PEM with the line breaks that continued lines of a properties file lose. Kafka does not need them."""

    def wrapped(block: re.Match[str]) -> str:
        body = "".join(block[2].split())
        return "\n".join([block[1], *(body[at : at + _LINE] for at in range(0, len(body), _LINE)), block[3], ""])

    text = text.replace("\\n", "\n")
    return text if "-----\n" in text else "".join(map(wrapped, _BLOCK.finditer(text))) or text


def _pkcs12(data: bytes, password: str) -> pkcs12.PKCS12KeyAndCertificates:
    if not data.startswith(b"\x30"):
        raise ValueError("it is not a store in PEM, PKCS#12 or JKS")
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # About the BER encoding of some Java providers.
            return pkcs12.load_pkcs12(data, password.encode() or None)
    except (ValueError, UnsupportedAlgorithm) as error:
        raise ValueError("the password of the store is missing or wrong, or the file is damaged") from error


def _chain(leaf: x509.Certificate, others: list[x509.Certificate]) -> list[x509.Certificate]:
    """Return a certificate with its issuers. A store may also have certificates that it only trusts."""
    chain, by_subject = [leaf], {other.subject: other for other in others}
    while (issuer := by_subject.pop(chain[-1].issuer, None)) is not None and issuer not in chain:
        chain.append(issuer)
    return chain


def _certificates(certificates: Iterable[x509.Certificate]) -> str:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")  # Some public CAs have a serial number of 0.
        return "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in certificates)


def _unencrypted(key: PrivateKeyTypes) -> str:
    return key.private_bytes(Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode()
