"""The certificate of the plugin process: self-signed, and only in memory.

Terraform accepts exactly the certificate in the handshake. The server does not verify Terraform's
client certificate, because gRPC does not support its P-521 key. The private directory of the socket
protects against other users instead.
"""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

# go-plugin expects this host name for every address.
_HOST = "localhost"
_NAME = x509.Name.from_rfc4514_string(f"CN={_HOST},O=clusterlink")

_USAGE = x509.KeyUsage(
    digital_signature=True,
    key_cert_sign=True,  # The certificate is its own CA.
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    crl_sign=False,
    encipher_only=False,
    decipher_only=False,
)


@dataclass(frozen=True, slots=True)
class Identity:
    """A private key, and its certificate in the formats that gRPC (PEM) and the handshake (DER) need."""

    key_pem: bytes
    certificate_pem: bytes
    certificate_der: bytes


def make_identity(now: datetime | None = None) -> Identity:
    """Create a key and a certificate for localhost, valid for one year."""
    moment = now or datetime.now(UTC)
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = (
        x509.CertificateBuilder()
        .subject_name(_NAME)
        .issuer_name(_NAME)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(moment - timedelta(hours=1))  # In case a clock is wrong.
        .not_valid_after(moment + timedelta(days=365))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .add_extension(_USAGE, critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectAlternativeName([x509.DNSName(_HOST)]), critical=False)
        .sign(key, hashes.SHA256())
    )
    return Identity(
        key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()),
        certificate.public_bytes(Encoding.PEM),
        certificate.public_bytes(Encoding.DER),
    )
