"""Tokens for the IAM access control of Amazon MSK: signed URLs, created by the signer library of AWS."""

from clusterlink_engine.security.oauth_client import TokenError

_INSTALL = "pip install aws-msk-iam-sasl-signer-python"


def sign(region: str, key_id: str, secret: str) -> tuple[str, float]:
    """Create a token, and return it with its expiry time in seconds since 1970.

    Args:
        region: AWS region of the cluster.
        key_id: Id of an access key. If it is empty, the identity of the machine is used
            (environment, profile or role).
        secret: Secret of the access key.

    Raises:
        TokenError: The signer library is not installed, or the machine has no AWS identity.
    """
    try:
        from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
        from botocore.credentials import CredentialProvider, Credentials
    except ImportError as error:
        raise TokenError(f"the signer for AWS_MSK_IAM is not installed; run: {_INSTALL}") from error

    class Given(CredentialProvider):  # type: ignore[misc] # untyped
        """Provider for an explicit access key."""

        def load(self) -> Credentials:
            """Return the access key."""
            return Credentials(key_id, secret)

    try:
        if key_id:
            token, until = MSKAuthTokenProvider.generate_auth_token_from_credentials_provider(region, Given())
        else:
            token, until = MSKAuthTokenProvider.generate_auth_token(region)
    except Exception as error:
        raise TokenError(f"cannot sign a token for MSK ({type(error).__name__}); check the AWS credentials") from error
    return str(token), until / 1000
