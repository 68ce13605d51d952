"""Whether trusted certificates reach up to a root CA, as librdkafka requires. Java clients and the engine do not."""

import warnings
from functools import lru_cache

from cryptography import x509


@lru_cache(maxsize=16)
def lacks_root(ca_pem: str) -> bool:
    """Return whether the issuer of a trusted certificate is not trusted itself."""
    try:
        with warnings.catch_warnings(action="ignore"):  # The bundles of systems have invalid serial numbers.
            certificates = x509.load_pem_x509_certificates(ca_pem.encode())
            subjects = {certificate.subject for certificate in certificates}
            return any(certificate.issuer not in subjects for certificate in certificates)
    except (ValueError, x509.InvalidVersion):
        return False  # OpenSSL is less strict, and reports what it cannot use.
