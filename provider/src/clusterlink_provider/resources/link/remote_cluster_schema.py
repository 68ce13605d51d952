"""The attribute `remote_cluster` of `clusterlink_link`: addresses, authentication, certificates and proxy."""

from clusterlink_provider.framework import cty
from clusterlink_provider.framework.schema import Attribute
from clusterlink_provider.resources import validators

PASSWORD_MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
OAUTHBEARER, AWS_MSK_IAM, GSSAPI = "OAUTHBEARER", "AWS_MSK_IAM", "GSSAPI"


def secret_attributes(name: str) -> tuple[str, str, str]:
    """Return the names of a secret's attributes: in the state, write-only, and its version.

    Terraform cannot see changes of a write-only value, so it compares the version instead.
    """
    return name, f"{name}_wo", f"{name}_wo_version"


def _secret(name: str, what: str) -> dict[str, Attribute]:
    _, only, number = secret_attributes(name)
    return {
        name: Attribute(
            description=f"{what}, stored in Terraform's state. A new link needs it or `{only}`. Default: an existing link "
            "keeps the one that the engine has. A change is made in place.",
            type=cty.STRING,
            optional=True,
            sensitive=True,
            validators=(validators.not_blank,),
        ),
        only: Attribute(
            description=f"{what}, not stored by Terraform (write-only: Terraform or OpenTofu 1.11 or newer). A new link "
            f"needs it or `{name}`. Default: an existing link keeps the one that the engine has. A change takes effect only if "
            f"`{number}` changes too.",
            type=cty.STRING,
            optional=True,
            sensitive=True,
            write_only=True,
            validators=(validators.not_blank,),
        ),
        number: Attribute(
            description=f"Version of `{only}`, for example 1. Required with `{only}`. Default: none. A change sends `{only}` "
            "again, in place.",
            type=cty.NUMBER,
            optional=True,
            validators=(validators.at_least(0),),
        ),
    }


_OAUTH = {
    "token_endpoint_url": Attribute(
        description="URL of the token endpoint for the client credentials grant. It must use https, except on the engine's "
        "own machine. A change is made in place.",
        type=cty.STRING,
        required=True,
        validators=(validators.not_blank,),
    ),
    "client_id": Attribute(
        description="Client id that the engine sends to the token endpoint. A change is made in place.",
        type=cty.STRING,
        required=True,
        validators=(validators.not_blank,),
    ),
    **_secret("client_secret", "Client secret"),
    "scope": Attribute(
        description="Scopes to request, separated by spaces. Default: none, so the token endpoint decides. A change is made in "
        "place.",
        type=cty.STRING,
        optional=True,
        validators=(validators.not_blank,),
    ),
    "parameters": Attribute(
        description="Further parameters of the token request, such as `audience`. Default: none. A change is made in place; "
        "do not put secrets here.",
        type=cty.map_of(cty.STRING),
        optional=True,
        validators=(validators.not_empty,),
    ),
    "extensions": Attribute(
        description="SASL extensions that brokers receive with the token, such as `logicalCluster`. Default: none. A change is "
        "made in place.",
        type=cty.map_of(cty.STRING),
        optional=True,
        validators=(validators.not_empty,),
    ),
    "ca_pem": Attribute(
        description="CA certificates (PEM) that the engine trusts for the token endpoint. Default: those that the engine's "
        "machine trusts. A change is made in place.",
        type=cty.STRING,
        optional=True,
        validators=(validators.not_blank,),
    ),
}

_SASL = {
    "mechanism": Attribute(
        description="SASL mechanism: `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512`, `OAUTHBEARER`, `AWS_MSK_IAM` or `GSSAPI` "
        "(Kerberos). `PLAIN` sends the password itself and `OAUTHBEARER` the token, so use them with `SASL_SSL`. A change is "
        "made in place.",
        type=cty.STRING,
        required=True,
        validators=(validators.one_of(*PASSWORD_MECHANISMS, OAUTHBEARER, AWS_MSK_IAM, GSSAPI),),
    ),
    "username": Attribute(
        description="Name of the user; for `AWS_MSK_IAM` the access key id, and for `GSSAPI` the principal. Required, "
        "except with `OAUTHBEARER` or `aws_role_arn`. Default: none. A change is made in place.",
        type=cty.STRING,
        optional=True,
        validators=(validators.not_blank,),
    ),
    **_secret("password", "Password of the user (for `AWS_MSK_IAM` the secret access key)"),
    "oauth": Attribute(
        description="Source of the tokens for `OAUTHBEARER`. Required with that mechanism, and not allowed with others.",
        optional=True,
        nested=_OAUTH,
    ),
    "aws_region": Attribute(
        description="AWS region of the cluster, such as `eu-central-1`. Required with `AWS_MSK_IAM`, and not allowed with "
        "other mechanisms. Default: none. A change is made in place.",
        type=cty.STRING,
        optional=True,
        validators=(validators.not_blank,),
    ),
    "aws_role_arn": Attribute(
        description="Role that the engine assumes for `AWS_MSK_IAM`, instead of an access key. It must be in the engine's "
        "setting `limits.aws_role_arns`. Default: none. A change is made in place.",
        type=cty.STRING,
        optional=True,
        validators=(validators.not_blank,),
    ),
    **_secret("keytab", "Keytab of the principal for `GSSAPI`, as `filebase64` returns it"),
    "kerberos_service_name": Attribute(
        description="First part of the brokers' principals for `GSSAPI`. Default: `kafka`. A change is made in place.",
        type=cty.STRING,
        optional=True,
        validators=(validators.not_blank,),
    ),
}

_PROXY = {
    "url": Attribute(
        description="`socks5://HOST:PORT`, or `http://HOST:PORT` for a proxy that allows CONNECT. A change is made in place, "
        "and sends the secret of `sasl` again.",
        type=cty.STRING,
        required=True,
        validators=(validators.not_blank,),
    ),
    "username": Attribute(
        description="Name of the user, if the proxy requires a login. Default: none. A change is made in place.",
        type=cty.STRING,
        optional=True,
        validators=(validators.not_blank,),
    ),
    **_secret("password", "Password of `username`"),
}

_TLS = {
    "ca_pem": Attribute(
        description="CA certificates (PEM) that the engine trusts for the brokers. Default: those that the engine's machine "
        "trusts. A change is made in place.",
        type=cty.STRING,
        optional=True,
        validators=(validators.not_blank,),
    ),
    "certificate_pem": Attribute(
        description="Client certificate (PEM) of the engine for mutual TLS, followed by its intermediate certificates. "
        "Default: none. A change is made in place, and sends the private key again.",
        type=cty.STRING,
        optional=True,
        validators=(validators.not_blank,),
    ),
    "key_pem": Attribute(
        description="Private key (PEM, not encrypted) of `certificate_pem`, stored in Terraform's state. A new certificate "
        "needs it or `key_pem_wo`. Default: an existing link keeps the one that the engine has. A change is made in place.",
        type=cty.STRING,
        optional=True,
        sensitive=True,
        validators=(validators.not_blank,),
    ),
    "key_pem_wo": Attribute(
        description="Private key (PEM, not encrypted) of `certificate_pem`, not stored by Terraform (write-only: Terraform or "
        "OpenTofu 1.11 or newer). A new certificate needs it or `key_pem`. Default: an existing link keeps the one that the "
        "engine has. A change takes effect only if `certificate_pem` or `key_pem_wo_version` changes too.",
        type=cty.STRING,
        optional=True,
        sensitive=True,
        write_only=True,
        validators=(validators.not_blank,),
    ),
    "key_pem_wo_version": Attribute(
        description="Version of `key_pem_wo`, for example 1. Required with `key_pem_wo`. Default: none. A change sends "
        "`key_pem_wo` again, in place.",
        type=cty.NUMBER,
        optional=True,
        validators=(validators.at_least(0),),
    ),
    "accept_any_server_name": Attribute(
        description="Whether to accept broker certificates that were issued for another host name. This is insecure: any "
        "server with a certificate of a trusted CA can then pretend to be a broker. Default false. A change is made in place.",
        type=cty.BOOL,
        optional=True,
        computed=True,
        default=False,
    ),
}

REMOTE_CLUSTER = {
    "bootstrap_servers": Attribute(
        description="Addresses of brokers of the remote cluster, in any order: `host:port`, or `SASL_SSL://host:port` if that "
        "is the security protocol. A change is made in place, and the new addresses must belong to the same cluster, "
        "unless `cluster_id` changes too.",
        type=cty.set_of(cty.STRING),
        required=True,
        validators=(validators.not_empty, validators.broker_addresses),
    ),
    "cluster_id": Attribute(
        description="Id of the remote cluster. Default: the id that the cluster reports; if you set it, the engine refuses to "
        "connect to any other cluster. A change is made in place, and confirms that the cluster was built again; "
        "the engine refuses it while a live mirror topic has its source there.",
        type=cty.STRING,
        optional=True,
        computed=True,
        keep_prior=True,
    ),
    "security_protocol": Attribute(
        description="Security protocol of the remote cluster: `PLAINTEXT` (no encryption), `SSL` (encryption, and "
        "authentication if a client certificate is set), `SASL_PLAINTEXT` (authentication without encryption) or `SASL_SSL` "
        "(both). Default `PLAINTEXT`. A change is made in place.",
        type=cty.STRING,
        optional=True,
        computed=True,
        default="PLAINTEXT",
        validators=(validators.one_of("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"),),
    ),
    # `sasl` and `tls` have no default null, although generated configuration then has `sasl = null`. A default
    # makes an attribute computed. The mocks of `terraform test` invent values for computed attributes, and
    # would hide a missing `tls`.
    "sasl": Attribute(
        description="Authentication to the remote cluster. Required with `SASL_PLAINTEXT` and `SASL_SSL`, and not allowed with "
        "other protocols.",
        optional=True,
        nested=_SASL,
    ),
    "tls": Attribute(
        description="Certificates for `SSL` and `SASL_SSL`. Default: the CA certificates that the engine's machine trusts, and "
        "no client certificate.",
        optional=True,
        nested=_TLS,
    ),
    "proxy": Attribute(
        description="Proxy for all connections to the brokers and to the token endpoint. It resolves their host names. "
        "Default: none.",
        optional=True,
        nested=_PROXY,
    ),
}
