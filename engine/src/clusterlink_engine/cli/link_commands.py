"""Commands `clusterlink link`: create, change, delete and show links."""

import argparse
import base64
import getpass
import os
import sys
from pathlib import Path
from typing import Any

import grpc

from clusterlink_engine.cli import advice, group_commands, link_properties, readiness
from clusterlink_engine.cli.common import (
    CALL_SECONDS,
    UsageError,
    add_properties,
    links,
    properties,
    read_file,
    verb,
    verbs_of,
)
from clusterlink_engine.cli.lag import time_of
from clusterlink_engine.cli.output import for_scripts, is_for_scripts, name_of, print_dry_run, show, table
from clusterlink_engine.printable import counted, printable, some_of
from clusterlink_engine.security import pem
from clusterlink_engine.security.mechanisms import AWS_MSK_IAM, GSSAPI, OAUTHBEARER
from clusterlink_proto import v1

PASSWORD_VARIABLE = "CLUSTERLINK_REMOTE_PASSWORD"  # noqa: S105 - the name of the variable

_DRY_RUN = "validate and connect as the real command does, but change nothing"

_SASL, _TLS, _PROXY = "remote_cluster.sasl", "remote_cluster.tls", "remote_cluster.proxy"
# Kind of PEM block that each file must contain, by the beginning of the option's name.
_PEM_FILES = {"ca": pem.CERTIFICATE, "certificate": pem.CERTIFICATE, "key": pem.PRIVATE_KEY}

_FILTER_FILES = (link_properties.GROUP_FILTERS, link_properties.TOPIC_FILTERS, link_properties.ACL_FILTERS)

# Filters that have options of their own, with the property that enables them.
_SELECTIONS = {
    "topics": (link_properties.TOPIC_FILTERS, "auto.create.mirror.topics.enable"),
    "groups": (link_properties.GROUP_FILTERS, "consumer.offset.sync.enable"),
}

_WRITE_GUARD = {
    v1.WRITE_GUARD_UNSPECIFIED: "",
    v1.WRITE_GUARD_ACL: "denied by an ACL, except for super users (ACL)",
    v1.WRITE_GUARD_DETECTION_ONLY: "detected, not prevented (DETECTION_ONLY)",
}


def add(link: Any) -> None:
    """Add the commands."""
    verb(link, "list", "list all links", _list)
    for name, text, run in (
        ("describe", "show one link", _describe),
        ("create", "create a link to a remote cluster", _create),
        ("update", "change a link", _update),
        ("delete", "delete a link that has no mirror topics", _delete),
        ("pause", "pause all mirror topics of a link", _pause),
        ("resume", "resume a paused link", _resume),
        ("check", "check the requirements of an existing or a new link, without changing anything", _check),
    ):
        parser = verb(link, name, text, run)
        parser.add_argument("name", metavar="LINK")
        if name in ("create", "update", "check"):
            _add_connection(parser)
            _add_configuration(parser)
        if name in ("create", "update"):
            parser.add_argument("--dry-run", action="store_true", help=_DRY_RUN)
        if name == "check":
            parser.add_argument(
                *("--topic", "-t"),
                action="append",
                default=[],
                metavar="TOPIC",
                help="source topic to check; may be repeated",
            )
            parser.add_argument("--seconds", type=int, default=10, help="time limit of the check; default 10")
        if name == "delete":
            parser.add_argument(
                "--detach",
                action="store_true",
                help="first detach its automatic mirror topics; their topics keep their data",
            )
        if name in ("create", "update", "check"):
            parser.add_argument(
                "--mode",
                choices=["DESTINATION", "BIDIRECTIONAL"],
                help="a failback needs BIDIRECTIONAL, to which a link without a prefix can change later; default DESTINATION",
            )
        if name in ("create", "check"):
            parser.add_argument(
                *("--remote-cluster", "--source-cluster"),
                metavar="ID",
                help="expected id of the remote cluster; another cluster is rejected",
            )
    readiness.add(link)
    task = verbs_of(link, "task", "show the synchronization tasks of a link")
    verb(task, "list", "list the tasks of a link, with their errors", _list_tasks).add_argument("name", metavar="LINK")
    group_commands.add(verbs_of(link, "group", "show the consumer groups of a link"))
    configuration = verbs_of(link, "configuration", "show and change the properties of a link")
    shown = verb(configuration, "list", "list all properties of a link", _list_configuration)
    changed = verb(configuration, "update", "change properties of a link", _update)
    for parser in (shown, changed):
        parser.add_argument("name", metavar="LINK")
    changed.set_defaults(bootstrap=None, username=None, password_file=None, mode=None)
    changed.set_defaults(keytab_file=None, proxy=None, proxy_username=None, proxy_password_file=None)
    changed.set_defaults(**{f"tls_{part}_file": None for part in _PEM_FILES})
    _add_configuration(changed)
    changed.add_argument("--dry-run", action="store_true", help=_DRY_RUN)


def _add_connection(parser: argparse.ArgumentParser) -> None:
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
    for part, text in (
        ("ca", "trusted CAs (PEM); default: those of the engine's machine"),
        ("certificate", "client certificate (PEM), for brokers that require one"),
        ("key", "private key of the client certificate (PEM)"),
    ):
        parser.add_argument(f"--tls-{part}-file", type=Path, metavar="FILE", help=text)


def _add_configuration(parser: argparse.ArgumentParser) -> None:
    add_properties(parser, "properties by their Cluster Linking names; an empty value restores the default")
    parser.add_argument(
        "--config-file", type=Path, metavar="FILE", help="file with properties, one NAME=VALUE on each line"
    )
    for kind, text in (
        ("topics", "topics for which the link creates mirror topics automatically"),
        ("groups", "consumer groups whose offsets the link copies"),
    ):
        parser.add_argument(
            f"--include-{kind}",
            action="append",
            metavar="NAME[,...]",
            help=f"{text}; shop.* means all names that begin with shop.; replaces the filters, and enables the feature",
        )
        parser.add_argument(
            f"--exclude-{kind}", action="append", metavar="NAME[,...]", help=f"exceptions from --include-{kind}"
        )
    for option, name in (
        ("--consumer-group-filters-json-file", link_properties.GROUP_FILTERS),
        ("--topic-filters-json-file", link_properties.TOPIC_FILTERS),
        ("--acl-filters-json-file", link_properties.ACL_FILTERS),
    ):
        parser.add_argument(option, dest=name, type=Path, metavar="FILE", help=f"file with the value of {name}")


def _list(channel: grpc.Channel, options: argparse.Namespace) -> int:
    response: v1.ListLinksResponse = links(channel).ListLinks(v1.ListLinksRequest(), timeout=CALL_SECONDS)
    rows = [
        (
            link.name,
            name_of(v1.LinkState, link.state),
            name_of(v1.LinkMode, link.mode),
            link.remote_cluster.cluster_id,
            str(link.mirror_topic_count),
            time_of(link.state_since) if link.HasField("state_since") else "",
            _why(link),
        )
        for link in response.links
    ]
    header = ("NAME", "STATE", "MODE", "REMOTE CLUSTER", "MIRROR TOPICS", "SINCE", "WHY")
    return show(options, response, header, rows)


def _describe(channel: grpc.Channel, options: argparse.Namespace) -> int:
    return _show(options, _get(channel, options))


def _create(channel: grpc.Channel, options: argparse.Namespace) -> int:
    link = _new(options)
    if not link.remote_cluster.bootstrap_servers:
        raise UsageError("add --remote-bootstrap-server with a broker of the remote cluster, such as broker-1:9092")
    return _send(links(channel).CreateLink, v1.CreateLinkRequest(link=link), options)


def _send(method: Any, request: v1.CreateLinkRequest | v1.UpdateLinkRequest, options: argparse.Namespace) -> int:
    """Create or update a link. A dry run goes as far as the role of the caller allows, and says how far that was."""
    if not options.dry_run:
        return _show(options, method(request, timeout=CALL_SECONDS))
    request.validate_only = request.contact_remote_cluster = True
    reason = "this version of the engine cannot do that in a dry run"
    try:
        link = method(request, timeout=CALL_SECONDS)
    except grpc.RpcError as error:
        failure: Any = error  # Every error of a call is also a Call, although the type does not say so.
        if failure.code() is not grpc.StatusCode.PERMISSION_DENIED:
            raise
        request.contact_remote_cluster, reason = False, "that needs the role admin"
        link = method(request, timeout=CALL_SECONDS)
    _show(options, link)
    note = link.validation_note or (
        f"The remote cluster was not contacted, because {reason}. Its address, its id, the credentials and permissions "
        "were not checked."
    )
    print_dry_run(f"{note} `clusterlink link check` checks permissions, too.")
    return 0


def _say_if_refused(channel: grpc.Channel, link: v1.Link) -> None:
    """Say if the engine would not create a link. The check still passes, because it also tests settings for an update."""
    try:
        links(channel).CreateLink(v1.CreateLinkRequest(link=link, validate_only=True), timeout=CALL_SECONDS)
    except grpc.RpcError as error:
        failure: Any = error
        if failure.code() in (grpc.StatusCode.ALREADY_EXISTS, grpc.StatusCode.RESOURCE_EXHAUSTED):
            print(f"`clusterlink link create` would be refused: {printable(failure.details())}", file=sys.stderr)


def _check(channel: grpc.Channel, options: argparse.Namespace) -> int:
    """Check the existing link of that name, or a new link if the arguments describe one."""
    known = {"source_topics": options.topic, "timeout_ms": options.seconds * 1000}
    timeout = options.seconds + CALL_SECONDS
    response: v1.CheckLinkResponse
    link = _new(options) if _says_more(options) else None
    if link is not None:
        if not link.remote_cluster.bootstrap_servers:
            raise UsageError(
                "to check a new link, add --remote-bootstrap-server; to check an existing link, give only its name"
            )
        response = links(channel).CheckNewLink(v1.CheckNewLinkRequest(link=link, **known), timeout=timeout)
        _say_if_refused(channel, link)
    else:
        _say_if_ignored(options)
        response = links(channel).CheckLink(v1.CheckLinkRequest(name=options.name, **known), timeout=timeout)
    rows = [
        (
            row.check,
            name_of(v1.LinkSide, row.side).lower(),
            row.needed_by,
            name_of(v1.CheckStatus, row.status),
            row.detail,
        )
        for row in response.checks
    ]
    show(options, response, ("CHECK", "CLUSTER", "NEEDED BY", "STATUS", "DETAIL"), rows)
    missing = [row for row in response.checks if row.status == v1.CHECK_STATUS_MISSING]
    if not is_for_scripts(options):
        # The table is longer than most terminals, so the rows that matter are repeated at its end.
        failed = [
            f"{row.check} ({name_of(v1.LinkSide, row.side).lower()}): {row.detail}"
            for row in missing
            if not row.command
        ]
        if failed:
            print("", f"{counted(len(failed), 'check')} failed:", *map(printable, failed), sep="\n")
        unknown = [
            f"{row.check} ({name_of(v1.LinkSide, row.side).lower()})"
            for row in response.checks
            if row.status == v1.CHECK_STATUS_UNKNOWN
        ]
        commands = list(dict.fromkeys(row.command for row in response.checks if row.command))
        if commands:
            print("", "Run these commands to grant the missing permissions:", *commands, sep="\n")
        if unknown:
            sys.stdout.flush()
            print(printable(f"Not checked: {some_of(unknown)}. The table has the reasons."), file=sys.stderr)
    return 1 if missing else 0


def _says_more(options: argparse.Namespace) -> bool:
    """Return whether the arguments describe a new link instead of naming an existing one."""
    given = (
        *(options.bootstrap, options.username, options.config_file, options.mode, options.remote_cluster),
        *(options.include_topics, options.include_groups),
    )
    return bool(options.config) or any(value is not None for value in given)


def _say_if_ignored(options: argparse.Namespace) -> None:
    """Say if the check of an existing link does not use files that the arguments name."""
    names = ("password_file", *(f"tls_{part}_file" for part in _PEM_FILES), *_FILTER_FILES)
    if any(getattr(options, name) is not None for name in names):
        print(
            "The files in the options were not checked, because this check uses the stored link. To try them, use "
            "`clusterlink link update --dry-run`.",
            file=sys.stderr,
        )


def _new(options: argparse.Namespace) -> v1.Link:
    """Create the link that the arguments describe."""
    link = v1.Link(name=options.name, mode=v1.LINK_MODE_DESTINATION)
    link.remote_cluster.cluster_id = options.remote_cluster or ""
    _put(link, _properties(options), options)
    return link


def _update(channel: grpc.Channel, options: argparse.Namespace) -> int:
    link = _get(channel, options)
    fields = _put(link, _properties(options), options)
    if not fields:
        raise UsageError("nothing to change; name a new value, for example with --config")
    request = v1.UpdateLinkRequest(link=link)
    request.update_mask.paths.extend(fields)
    return _send(links(channel).UpdateLink, request, options)


def _delete(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = v1.DeleteLinkRequest(name=options.name, detach_automatic_mirror_topics=options.detach)
    count = _get(channel, options).mirror_topic_count if options.detach else 0
    response: v1.DeleteLinkResponse = links(channel).DeleteLink(request, timeout=CALL_SECONDS + count / 10)
    for text in advice.texts(response.consequences):
        print(text, file=sys.stderr)
    return show(options, response, None, [(f"Link {options.name} deleted.",)])


def _pause(channel: grpc.Channel, options: argparse.Namespace) -> int:
    return _show(options, links(channel).PauseLink(v1.PauseLinkRequest(name=options.name), timeout=CALL_SECONDS))


def _resume(channel: grpc.Channel, options: argparse.Namespace) -> int:
    return _show(options, links(channel).ResumeLink(v1.ResumeLinkRequest(name=options.name), timeout=CALL_SECONDS))


def _list_tasks(channel: grpc.Channel, options: argparse.Namespace) -> int:
    link = _get(channel, options)
    rows = [
        (task.name, name_of(v1.TaskState, task.state), error.code, error.message)
        for task in link.tasks
        for error in task.errors or [v1.TaskError()]
    ]
    return show(options, v1.Link(tasks=link.tasks), ("TASK", "STATE", "ERROR", "WHY"), rows)


def _list_configuration(channel: grpc.Channel, options: argparse.Namespace) -> int:
    found = link_properties.read(_get(channel, options))
    rows = [(entry.name, entry.value, "yes" if entry.is_read_only else "no") for entry in found]
    if is_for_scripts(options):
        entries = rows if options.is_output_v1 else [(entry.name, entry.value, entry.is_read_only) for entry in found]
        for_scripts(options, [dict(zip(("name", "value", "read_only"), entry, strict=True)) for entry in entries])
    else:
        table([("NAME", "VALUE", "READ ONLY"), *rows])
    return 0


def _get(channel: grpc.Channel, options: argparse.Namespace) -> v1.Link:
    response: v1.Link = links(channel).GetLink(v1.GetLinkRequest(name=options.name), timeout=CALL_SECONDS)
    return response


def _properties(options: argparse.Namespace) -> dict[str, str]:
    """Return all properties that the arguments set. A specific option overrides a general one."""
    found: dict[str, str] = {}
    if options.config_file is not None:
        found |= link_properties.from_lines(read_file(options.config_file))
    found |= properties(options.config)
    for name in _FILTER_FILES:
        path = getattr(options, name)
        if path is not None:
            found[name] = read_file(path)
    for kind, (name, enable) in _SELECTIONS.items():
        include, exclude = getattr(options, f"include_{kind}"), getattr(options, f"exclude_{kind}")
        if include:
            found[name] = link_properties.selection(name, include, exclude or ())
            found.setdefault(enable, "true")
        elif exclude:
            raise UsageError(f"--exclude-{kind} needs --include-{kind}, because both together replace the filters")
    given = {
        "bootstrap.servers": options.bootstrap,
        "proxy.url": options.proxy,
        "proxy.username": options.proxy_username,
    }
    found |= {name: value for name, value in given.items() if value is not None}
    if options.mode:
        found["link.mode"] = options.mode
    return found


def _put(link: v1.Link, wanted: dict[str, str], options: argparse.Namespace) -> list[str]:
    """Set properties, credentials and certificates of a link, and return the changed fields for the update mask."""
    fields = link_properties.put(link, wanted)
    sasl = link.remote_cluster.sasl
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
    if _SASL in fields and not sasl.mechanism and options.username is None:
        link.remote_cluster.ClearField("sasl")
    elif _SASL in fields:
        _put_secret(sasl, options)
    if _put_tls(link.remote_cluster, options) or _TLS in fields:
        _check_key(link.remote_cluster)
        fields.append(_TLS)
    return sorted(set(fields))


def _put_proxy(remote: v1.RemoteCluster, wanted: dict[str, str], options: argparse.Namespace) -> None:
    """Set the password of the proxy, or remove a proxy whose URL was emptied."""
    if wanted.get("proxy.url") == "":
        remote.ClearField("proxy")
    elif options.proxy_password_file is not None:
        remote.proxy.password = read_file(options.proxy_password_file).rstrip("\r\n")
    elif remote.proxy.username:
        raise UsageError('the password for the proxy is missing; add --proxy-password-file, or --proxy-username ""')
    elif not remote.proxy.url:
        remote.ClearField("proxy")


def _put_secret(sasl: v1.Sasl, options: argparse.Namespace) -> None:
    """Set the user name and the secret of the mechanism, and clear the fields of other mechanisms."""
    if sasl.mechanism != GSSAPI:
        sasl.ClearField("kerberos_service_name")
    if sasl.mechanism != AWS_MSK_IAM:
        sasl.ClearField("aws_region")
        sasl.ClearField("aws_role_arn")
    if sasl.mechanism == OAUTHBEARER:
        if options.username is not None:
            raise UsageError(
                "--username cannot be used with OAUTHBEARER; set sasl.oauthbearer.client.credentials.client.id"
            )
        for name in ("username", "password"):
            sasl.ClearField(name)
        sasl.oauth.client_secret = _password(options, sasl.oauth.client_id)
        return
    sasl.ClearField("oauth")
    if sasl.aws_role_arn:
        if options.username is not None or options.password_file is not None:
            raise UsageError("an access key cannot be used with a role; remove it, or add --config aws.role.arn=")
        sasl.ClearField("username")
        return
    sasl.username = sasl.username if options.username is None else options.username
    if sasl.mechanism == GSSAPI:
        sasl.keytab = _keytab(options)
    else:
        sasl.password = _password(options, sasl.username)


def _keytab(options: argparse.Namespace) -> str:
    if options.keytab_file is None or options.password_file is not None:
        raise UsageError("GSSAPI needs a keytab and no password; set --keytab-file")
    try:
        return base64.b64encode(options.keytab_file.read_bytes()).decode()
    except OSError as error:
        raise UsageError(f"{options.keytab_file}: cannot be read: {error.strerror}") from error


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


def _password(options: argparse.Namespace, username: str) -> str:
    """Return the password, which is never a command line argument because other users could see it."""
    if options.password_file is not None:
        return read_file(options.password_file).rstrip("\r\n")
    password = os.environ.get(PASSWORD_VARIABLE)
    if password is None:
        if not sys.stdin.isatty():
            raise UsageError(f"the password is missing; set --password-file or ${PASSWORD_VARIABLE}")
        password = getpass.getpass(f"Password of {username}: ")
    return password


def _why(link: v1.Link) -> str:
    return f"{link.error}: {link.error_message}" if link.error else ""


def _show(options: argparse.Namespace, link: v1.Link) -> int:
    rows = [
        ("name", link.name),
        ("mode", name_of(v1.LinkMode, link.mode)),
        # A link that was only validated has no state.
        ("state", name_of(v1.LinkState, link.state) if link.state else ""),
        ("since", time_of(link.state_since) if link.HasField("state_since") else ""),
        ("why", _why(link)),
        ("remote cluster", f"{link.remote_cluster.cluster_id} at {', '.join(link.remote_cluster.bootstrap_servers)}"),
        ("proxy", link.remote_cluster.proxy.url),
        ("topic prefix", link.topic_prefix),
        ("mirror topics", str(link.mirror_topic_count)),
        ("foreign writes", _WRITE_GUARD[link.write_guard]),
        *((task.name, name_of(v1.TaskState, task.state)) for task in link.tasks),
    ]
    return show(options, link, None, [row for row in rows if row[1]])
