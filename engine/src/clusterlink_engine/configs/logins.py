"""What the options of Kafka's login modules mean as properties of a link."""

from collections.abc import Mapping
from typing import NamedTuple

from clusterlink_engine.configs import jaas
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.configs.link_properties import CLIENT_SECRET, PASSWORD, USERNAME
from clusterlink_proto import stray_secrets
from clusterlink_proto.link.security import AWS_MSK_IAM, GSSAPI, OAUTHBEARER

KEYTAB_FILE = "sasl.kerberos.keytab"

_CLIENT_ID = "sasl.oauthbearer.client.credentials.client.id"
_EXTENSION = "extension_"


class _Module(NamedTuple):
    """Mechanism that a module implies, the properties of its options, and its options without effect."""

    mechanism: str
    properties: Mapping[str, str]
    ignored: str = ""


_USER = {"username": USERNAME, "password": PASSWORD}
_MODULES = {
    "PlainLoginModule": _Module("PLAIN", _USER, "serviceName"),
    "ScramLoginModule": _Module("", _USER, "serviceName"),
    "OAuthBearerLoginModule": _Module(
        OAUTHBEARER,
        {
            "clientId": _CLIENT_ID,
            "clientSecret": CLIENT_SECRET,
            "scope": "sasl.oauthbearer.scope",
            # The options of Strimzi's handler.
            "oauth.client.id": _CLIENT_ID,
            "oauth.client.secret": CLIENT_SECRET,
            "oauth.scope": "sasl.oauthbearer.scope",
            "oauth.token.endpoint.uri": "sasl.oauthbearer.token.endpoint.url",
            # The option of Amazon's handler.
            "awsRoleArn": "aws.role.arn",
        },
        "oauth.username.claim oauth.connect.timeout.seconds oauth.read.timeout.seconds oauth.max.token.expiry.seconds "
        "awsRoleSessionName awsStsRegion awsDebugCreds",
    ),
    "Krb5LoginModule": _Module(
        GSSAPI,
        {"principal": USERNAME, "keyTab": KEYTAB_FILE, "serviceName": "sasl.kerberos.service.name"},
        "useKeyTab storeKey useTicketCache doNotPrompt refreshKrb5Config renewTGT renewTicket isInitiator client debug",
    ),
    "IAMLoginModule": _Module(
        AWS_MSK_IAM,
        {"awsRoleArn": "aws.role.arn"},
        "awsRoleSessionName awsStsRegion awsDebugCreds awsMaxRetries awsMaxBackOffTimeMs",
    ),
}

# Options that exist, and without which the login would be another one. Other names may be parts of a secret.
_UNSUPPORTED = {
    "tokenauth": "log in with a user instead of a delegation token",
    "ticketCache": "use a keytab",
    "awsProfileName": "use awsRoleArn, or an access key",
    "awsRoleExternalId": "use a role that needs none",
    "awsRoleAccessKeyId": "use either a role or an access key",
    "unsecuredLoginStringClaim_sub": "use a token endpoint instead of unsigned tokens",
    "oauth.access.token": "use a client id and its secret",
    "oauth.refresh.token": "use a client id and its secret",
    "oauth.ssl.truststore.location": "set https.ca.pem",
    "ssl.truststore.location": "set https.ca.pem",
}


def properties_of(text: str) -> dict[str, str]:
    """Return the properties that a JAAS line stands for.

    Raises:
        ConfigError: The line is invalid, or has a module or option that is not supported.
    """
    login = jaas.parse(text)
    module = _MODULES.get(login.module)
    if module is None:
        name = login.module if login.module.endswith("LoginModule") and login.module.isalnum() else "its login module"
        raise ConfigError(jaas.KEY, f"{name} is not supported; use one of {', '.join(_MODULES)}")
    if any(stray_secrets.find(login.options)):
        raise ConfigError(jaas.KEY, f"an option {stray_secrets.PROBLEM}")
    found = {"sasl.mechanism": module.mechanism} if module.mechanism else {}
    extensions = []
    for name, value in login.options.items():
        if name in module.properties:
            found[module.properties[name]] = value
        elif module.mechanism == OAUTHBEARER and name.startswith(_EXTENSION):
            extensions.append(f"{name.removeprefix(_EXTENSION)}={value}")
        elif module.mechanism == OAUTHBEARER and name == "oauth.audience":
            found["sasl.oauthbearer.parameters"] = f"audience={value}"
        elif name in _UNSUPPORTED and value.lower() != "false":
            raise ConfigError(jaas.KEY, f"the option {name} is not supported; {_UNSUPPORTED[name]}")
        elif name not in (*module.ignored.split(), *_UNSUPPORTED):
            raise ConfigError(jaas.KEY, f"has an unknown option; {login.module} takes {', '.join(module.properties)}")
    if module.mechanism == GSSAPI and KEYTAB_FILE not in found:
        raise ConfigError(jaas.KEY, "has no keyTab; the engine does not use a ticket cache, so name a keytab")
    return found | ({"sasl.oauthbearer.extensions": ",".join(extensions)} if extensions else {})
