"""Tokens for the IAM access control of Amazon MSK: signed URLs, created by the signer library of AWS."""

import os
from collections.abc import Iterable
from typing import Any

from clusterlink_engine.base.printable import printable
from clusterlink_engine.security.oauth_client import TokenError

_INSTALL = "pip install aws-msk-iam-sasl-signer-python"

# The name of a role's session is part of the principal, and a broker refuses a re-authentication as another
# principal. The default of the AWS library contains the time.
_SESSION_NAME = "clusterlink"
_STS_SECONDS = 5

# The identity of the machine belongs to the process, so this does too.
_roles_of_links: set[str] = set()


def allow_for_links(roles: Iterable[str]) -> None:
    """Set the roles that links of this process may assume with the identity of the machine. At first there are none."""
    wanted = set(roles)
    _roles_of_links.intersection_update(wanted)
    _roles_of_links.update(wanted)


def check_allowed_for_links(role: str) -> None:
    """Raise TokenError unless links may assume a role. A stored link can be older than the list."""
    if role not in _roles_of_links:
        raise TokenError(f"links may not use the role {role}; add it to limits.aws_role_arns in the engine's settings")


def sign(region: str, key_id: str, secret: str, role: str = "") -> tuple[str, float]:
    """Create a token, and return it with its expiry time in seconds since 1970.

    Args:
        region: AWS region of the cluster.
        key_id: Id of an access key. If it is empty, the identity of the machine is used
            (environment, profile or role).
        secret: Secret of the access key.
        role: ARN of a role that the identity of the machine assumes, or an empty text.

    Raises:
        TokenError: The signer library is not installed, the machine has no AWS identity, or it may
            not assume the role.
    """
    try:
        from aws_msk_iam_sasl_signer import MSKAuthTokenProvider
        from botocore.credentials import CredentialProvider, Credentials
    except ImportError as error:
        raise TokenError(f"the signer for AWS_MSK_IAM is not installed; run: {_INSTALL}") from error

    class Chosen(CredentialProvider):  # type: ignore[misc] # untyped
        """Provider for the access key, the role, or the identity of the machine."""

        def load(self) -> Credentials:
            """Return the credentials."""
            if role:
                return Credentials(*_assumed(role, region))
            return Credentials(key_id, secret) if key_id else _session().get_credentials()

    try:
        token, until = MSKAuthTokenProvider.generate_auth_token_from_credentials_provider(region, Chosen())
    except TokenError:
        raise
    except Exception as error:
        raise TokenError(f"cannot sign a token for MSK ({type(error).__name__}); check the AWS credentials") from error
    return str(token), until / 1000


def _session_name() -> str:
    return os.environ.get("AWS_ROLE_SESSION_NAME") or _SESSION_NAME


def _session() -> Any:
    """Return a session with the identity of the machine. If that is a role, the name of its session is stable."""
    from botocore.session import Session

    session = Session()
    profiles = session.full_config["profiles"]
    profiles.setdefault("default", {})  # A web identity from the environment also reads its name here.
    for profile in profiles.values():
        profile.setdefault("role_session_name", _session_name())
    return session


def _assumed(role: str, region: str) -> tuple[str, str, str]:
    """Assume a role, and return the id of its access key, the secret, and the session token."""
    from botocore import exceptions
    from botocore.config import Config

    # The source of the tokens retries.
    config = Config(connect_timeout=_STS_SECONDS, read_timeout=_STS_SECONDS, retries={"total_max_attempts": 1})
    client = _session().create_client("sts", region_name=region, config=config)
    try:
        found = client.assume_role(RoleArn=role, RoleSessionName=_session_name())["Credentials"]
    except exceptions.ClientError as error:
        code = printable(str(error.response.get("Error", {}).get("Code", "")), 60)
        is_passing = code == "Throttling" or error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0) >= 500
        raise TokenError(
            f"AWS did not grant the role {role} ({code}); check that its trust policy allows the engine's identity",
            is_passing=is_passing,
        ) from None
    except (exceptions.ConnectionError, exceptions.HTTPClientError) as error:
        raise TokenError(f"cannot reach the token service of AWS ({type(error).__name__})", is_passing=True) from None
    finally:
        client.close()
    return found["AccessKeyId"], found["SecretAccessKey"], found["SessionToken"]
