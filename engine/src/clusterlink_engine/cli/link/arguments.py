"""The arguments that describe a link: properties, files with properties, credentials and certificates."""

import argparse
import base64
import getpass
import os
import sys
from pathlib import Path

from clusterlink_engine.cli.shared.common import UsageError, add_properties, properties
from clusterlink_engine.cli.shared.output import print_warning
from clusterlink_engine.configs import jaas, link_properties, text
from clusterlink_engine.configs.json_keys import repeated_keys
from clusterlink_engine.configs.link_properties import CAS, CLIENT_SECRET, KEY, KEYTAB, PASSWORD, USERNAME
from clusterlink_engine.configs.properties import Properties
from clusterlink_engine.security import pem
from clusterlink_proto import v1
from clusterlink_proto.link.security import AWS_MSK_IAM, GSSAPI, OAUTHBEARER

PASSWORD_VARIABLE = "CLUSTERLINK_REMOTE_PASSWORD"  # noqa: S105 - the name of the variable

_SASL, _TLS, _PROXY = "remote_cluster.sasl", "remote_cluster.tls", "remote_cluster.proxy"
_PROTOCOL, _MECHANISM = "security.protocol", "sasl.mechanism"
# Kind of PEM block that each file must contain, by the beginning of the option's name.
_PEM_FILES = {"ca": pem.CERTIFICATE, "certificate": pem.CERTIFICATE, "key": pem.PRIVATE_KEY}

_FILTER_FILES = (link_properties.GROUP_FILTERS, link_properties.TOPIC_FILTERS, link_properties.ACL_FILTERS)

# Filters that have options of their own, with the property that enables them.
_SELECTIONS = {
    "topics": (link_properties.TOPIC_FILTERS, "auto.create.mirror.topics.enable"),
    "groups": (link_properties.GROUP_FILTERS, "consumer.offset.sync.enable"),
}

# Ends of the names of properties that can have a secret.
_SECRET_ENDS = (jaas.KEY, ".password", ".secret", *link_properties.SECRETS)


def add_connection(parser: argparse.ArgumentParser) -> None:
    """Add the options for addresses, credentials and certificates."""
    parser.add_argument(
        *("--remote-bootstrap-server", "--source-bootstrap-server"),
        dest="bootstrap",
        metavar="HOST:PORT[,...]",
        help="bootstrap servers of the remote cluster",
    )
    parser.add_argument(
        "--username",
        help="user name for PLAIN and SCRAM, or principal for GSSAPI; the password, or the client secret of "
        f"OAUTHBEARER, comes from --password-file or ${PASSWORD_VARIABLE}, or you are asked for it",
    )
    parser.add_argument("--password-file", type=Path, metavar="FILE", help="file that contains only the password")
    parser.add_argument("--keytab-file", type=Path, metavar="FILE", help="keytab of the principal, for GSSAPI")
    parser.add_argument(
        "--proxy",
        metavar="URL",
        help='proxy to the remote cluster: socks5://HOST:PORT or http://HOST:PORT; "" removes it',
    )
    parser.add_argument("--proxy-username", metavar="NAME", help="user name, if the proxy requires a login")
    parser.add_argument(
        "--proxy-password-file", type=Path, metavar="FILE", help="file that contains only the password for the proxy"
    )
    for part, what in (
        ("ca", "trusted CAs (PEM); default: those of the engine's machine"),
        ("certificate", "client certificate (PEM), for brokers that require one"),
        ("key", "private key of the client certificate (PEM)"),
    ):
        parser.add_argument(f"--tls-{part}-file", type=Path, metavar="FILE", help=what)


def add_configuration(parser: argparse.ArgumentParser) -> None:
    """Add the options for properties and filters. Those of `add_connection` are taken as not given, if they are missing."""
    absent = ("bootstrap", "username", "password_file", "keytab_file", "api_key", "api_secret", "mode", "proxy")
    parser.set_defaults(**dict.fromkeys((*absent, "proxy_username", "proxy_password_file")))
    parser.set_defaults(**{f"tls_{part}_file": None for part in _PEM_FILES})
    add_properties(parser, "properties by their Cluster Linking names; an empty value restores the default")
    parser.add_argument(
        "--config-file", type=Path, metavar="FILE", help="link.config, or the client.properties of a Kafka client"
    )
    for kind, what in (
        ("topics", "topics for which the link creates mirror topics automatically"),
        ("groups", "consumer groups whose offsets the link copies (default without a prefix: all)"),
    ):
        parser.add_argument(
            f"--include-{kind}",
            action="append",
            metavar="NAME[,...]",
            help=f"{what}; shop.* means all names that begin with shop., and regex:PATTERN is a regular expression; "
            "replaces the included names, keeps the exclusions, and enables the feature",
        )
        parser.add_argument(
            f"--exclude-{kind}",
            action="append",
            metavar="NAME[,...]",
            help=f"exceptions from --include-{kind}; replaces the exclusions, and '' removes them",
        )
    for option, name in (
        ("--consumer-group-filters-json-file", link_properties.GROUP_FILTERS),
        ("--topic-filters-json-file", link_properties.TOPIC_FILTERS),
        ("--acl-filters-json-file", link_properties.ACL_FILTERS),
    ):
        parser.add_argument(option, dest=name, type=Path, metavar="FILE", help=f"file with the value of {name}")


def says_more(options: argparse.Namespace) -> bool:
    """Return whether the arguments describe a new link instead of naming an existing one."""
    given = (
        *(options.bootstrap, options.username, options.config_file, options.mode, options.remote_cluster),
        *(options.include_topics, options.include_groups, options.api_key),
    )
    return bool(options.config) or any(value is not None for value in given)


def say_if_ignored(options: argparse.Namespace) -> None:
    """Say if the check of an existing link does not use files that the arguments name."""
    names = ("password_file", *(f"tls_{part}_file" for part in _PEM_FILES), *_FILTER_FILES)
    if any(getattr(options, name) is not None for name in names):
        print(
            "The files in the options were not checked, because this check uses the stored link. To try them, use "
            "`clusterlink link update --dry-run`.",
            file=sys.stderr,
        )


def new_link(options: argparse.Namespace) -> v1.Link:
    """Create the link that the arguments describe."""
    link = v1.Link(name=options.name, mode=v1.LINK_MODE_DESTINATION)
    link.remote_cluster.cluster_id = options.remote_cluster or ""
    put(link, options)
    return link


def put(link: v1.Link, options: argparse.Namespace) -> list[str]:
    """Set everything that the arguments say, and return the changed fields for the update mask.

    Raises:
        UsageError: Options contradict each other, or a secret is missing.
        ConfigError: A property or a file cannot be used.
    """
    from clusterlink_engine.configs import client, files  # Slow to import, and other commands do not need them.

    given = Properties() if options.config_file is None else files.read(options.config_file)
    given.extend(properties(options.config))
    typed = {name: value for name, value in given.items() if not given.where(name)}
    if options.api_secret or any(value and name.endswith(_SECRET_ENDS) for name, value in typed.items()):
        is_of_registry = any(name.startswith("schema.sync.") for name in link_properties.SECRETS.intersection(typed))
        options_of_broker = "" if is_of_registry else f"--password-file, ${PASSWORD_VARIABLE} or "
        print_warning(
            f"other users of this machine can see a secret on the command line; use {options_of_broker}--config FILE."
        )
    for name, value in _of_options(link, options, given).items():
        file = getattr(options, name) if name in _FILTER_FILES and value.strip() else None
        given.put(name, value, str(file or ""))
    for name in _FILTER_FILES:
        if warning := repeated_keys(given.get(name, ""), given.where(name) or name):
            print_warning(warning)
    emptied = _emptied(link, given)
    with given.located():
        translation = client.translate({name: value for name, value in given.items() if name not in emptied})
        fields = _put(link, emptied | files.with_contents(translation, given), options)
    for note in translation.notes():
        print_warning(note)
    return fields


def _emptied(link: v1.Link, given: Properties) -> dict[str, str]:
    """Return the properties that get their defaults back. Only on the command line does an empty value mean that."""
    names = [name for name, value in given.items() if not value and not given.where(name) and name != jaas.KEY]
    for name in names:
        if name.startswith(("ssl.", "sasl.")) and name not in link_properties.NAMES:
            raise UsageError(
                f"the link has no property {name} to remove; `link configuration list` shows its properties"
            )
    is_without_login = given.where(_PROTOCOL) and not given[_PROTOCOL].strip().upper().startswith("SASL_")
    return dict.fromkeys(names + ([_MECHANISM] if is_without_login and link.remote_cluster.sasl.mechanism else []), "")


def _of_options(link: v1.Link, options: argparse.Namespace, configured: Properties) -> dict[str, str]:
    """Return the properties that have options of their own. They override those that are configured."""
    found: dict[str, str] = {}
    for name in _FILTER_FILES:
        path = getattr(options, name)
        if path is not None:
            found[name] = text.read(path)
            if not found[name].strip():
                print_warning(f"the file {path} is empty, so the link has no filters in {name}.")
    for kind, (name, enable) in _SELECTIONS.items():
        include, exclude = getattr(options, f"include_{kind}"), getattr(options, f"exclude_{kind}")
        if include:
            found[enable] = configured.get(enable, "true")
        elif exclude and (name in found or name in configured or not _has_included(link, name)):
            raise UsageError(
                f"--exclude-{kind} needs --include-{kind}, unless it changes the filters that the link has"
            )
        if include or exclude:
            found[name] = link_properties.selection(link, name, include, exclude)
    given = {
        "bootstrap.servers": options.bootstrap,
        "proxy.url": options.proxy,
        "proxy.username": options.proxy_username,
        USERNAME: options.api_key,
        PASSWORD: options.api_secret,
    }
    found |= {name: value for name, value in given.items() if value is not None}
    if options.api_key is not None and not link.remote_cluster.sasl.mechanism:
        implied = {_PROTOCOL: "SASL_SSL", _MECHANISM: "PLAIN"}
        found |= {name: value for name, value in implied.items() if name not in configured}
    if options.mode:
        found["link.mode"] = options.mode
    return found


def _has_included(link: v1.Link, name: str) -> bool:
    """Return whether a property with filters selects names. That for groups selects all without a filter."""
    return name == link_properties.GROUP_FILTERS or bool(link_properties.filters_of(link, name, "INCLUDE"))


def _put(link: v1.Link, wanted: dict[str, str], options: argparse.Namespace) -> list[str]:
    """Set properties, credentials and certificates of a link, and return the changed fields for the update mask."""
    fields = link_properties.put(link, wanted)
    sasl = link.remote_cluster.sasl
    if wanted.get(PASSWORD) and not sasl.mechanism:
        raise UsageError(f"the password has no effect; set {_PROTOCOL} and {_MECHANISM}, or add --source-api-key")
    if any(map(wanted.get, (CAS, KEY))) and not link.remote_cluster.security_protocol.endswith("SSL"):
        raise UsageError(f"certificates have no effect without TLS; set {_PROTOCOL} to SSL or SASL_SSL")
    if options.password_file is not None and not sasl.mechanism:
        raise UsageError(
            f"--password-file has no effect, because the link {link.name} does not use SASL; set security.protocol and "
            "sasl.mechanism with --config"
        )
    if options.keytab_file is not None and sasl.mechanism != GSSAPI:
        raise UsageError("--keytab-file has no effect; set sasl.mechanism=GSSAPI with --config")
    if _PROXY in fields or options.proxy_password_file is not None:
        _put_proxy(link.remote_cluster, wanted, options)
        fields.append(_PROXY)
    is_given = any(value is not None for value in (options.username, options.password_file, options.keytab_file))
    if is_given or (not fields and sasl.mechanism and PASSWORD_VARIABLE in os.environ):
        fields.append(_SASL)
    if _SASL in fields and not sasl.mechanism and options.username is None and not wanted.get(USERNAME):
        link.remote_cluster.ClearField("sasl")
    elif _SASL in fields:
        _put_secret(sasl, wanted, options)
    if _put_tls(link.remote_cluster, options) or _TLS in fields:
        _check_key(link.remote_cluster)
        fields.append(_TLS)
    return sorted(set(fields))


def _put_proxy(remote: v1.RemoteCluster, wanted: dict[str, str], options: argparse.Namespace) -> None:
    """Set the password of the proxy, or remove a proxy whose URL was emptied."""
    if wanted.get("proxy.url") == "":
        remote.ClearField("proxy")
    elif options.proxy_password_file is not None:
        remote.proxy.password = text.read(options.proxy_password_file, "--proxy-password-file").rstrip("\r\n")
    elif remote.proxy.username:
        raise UsageError('the password for the proxy is missing; add --proxy-password-file, or --proxy-username ""')
    elif not remote.proxy.url:
        remote.ClearField("proxy")


def _put_secret(sasl: v1.Sasl, wanted: dict[str, str], options: argparse.Namespace) -> None:
    """Set the user name and the secret of the mechanism, and clear the fields of other mechanisms."""
    link_properties.clear_unused(sasl)
    if sasl.mechanism == OAUTHBEARER:
        if options.username is not None:
            raise UsageError(
                "--username cannot be used with OAUTHBEARER; set sasl.oauthbearer.client.credentials.client.id"
            )
        sasl.ClearField("password")
        sasl.oauth.client_secret = _password(options, sasl.oauth.client_id, wanted.get(CLIENT_SECRET))
        return
    if sasl.aws_role_arn:
        if options.username is not None or options.password_file is not None:
            raise UsageError("an access key cannot be used with a role; remove it, or add --config aws.role.arn=")
        return
    sasl.username = sasl.username if options.username is None else options.username
    if sasl.mechanism == GSSAPI:
        sasl.keytab = _keytab(options, wanted.get(KEYTAB))
    elif sasl.mechanism == AWS_MSK_IAM and not sasl.username:
        raise UsageError(
            "a link cannot use the AWS identity of the engine's machine; set aws.role.arn or awsRoleArn, or give an access "
            "key with --username and --password-file"
        )
    else:
        sasl.password = _password(options, sasl.username, wanted.get(PASSWORD))


def _keytab(options: argparse.Namespace, configured: str | None) -> str:
    if options.password_file is None and options.keytab_file is not None:
        return base64.b64encode(text.read_bytes(options.keytab_file)).decode()
    if options.password_file is None and configured:
        return configured
    raise UsageError("GSSAPI needs a keytab and no password; set --keytab-file")


def _put_tls(remote: v1.RemoteCluster, options: argparse.Namespace) -> bool:
    """Set the certificates from the PEM files and return whether anything changed.

    If the security protocol does not use TLS, all certificates are removed.
    """
    paths = {part: getattr(options, f"tls_{part}_file") for part in _PEM_FILES}
    given = {part: path for part, path in paths.items() if path is not None}
    for part, path in given.items():
        try:
            setattr(remote.tls, f"{part}_pem", pem.blocks(path.read_bytes(), _PEM_FILES[part]))
        except (OSError, ValueError) as error:
            raise UsageError(f"{path}: cannot be used: {error}") from error
    if remote.HasField("tls") and not given and not remote.security_protocol.endswith("SSL"):
        remote.ClearField("tls")
        return True
    return bool(given)


def _check_key(remote: v1.RemoteCluster) -> None:
    if remote.tls.certificate_pem and not remote.tls.key_pem:
        raise UsageError(
            "the private key is missing; add --tls-key-file, because the engine never returns the stored key"
        )


def _password(options: argparse.Namespace, username: str, configured: str | None) -> str:
    """Return the password: from its own file, from the properties, from the environment, or from the user."""
    if options.password_file is not None:
        return text.read(options.password_file, "--password-file").rstrip("\r\n")
    password = configured or os.environ.get(PASSWORD_VARIABLE)
    if password is None:
        if not sys.stdin.isatty():
            raise UsageError(f"the password is missing; set --password-file or ${PASSWORD_VARIABLE}")
        password = getpass.getpass(f"Password of {username}: ")
    return password
