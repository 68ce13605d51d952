"""Commands `clusterlink route`: create, change, delete and show routes, and list their clients."""

import argparse
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

import grpc

from clusterlink_engine.base.printable import counted, some_of
from clusterlink_engine.cli.route import failover
from clusterlink_engine.cli.shared.common import UsageError, ask, milliseconds, verb
from clusterlink_engine.cli.shared.output import is_for_scripts, name_of, print_dry_run, show
from clusterlink_engine.cli.shared.parser import Parser, add_global_options
from clusterlink_proto import v1

COLUMNS = ("LINK", "ADDRESS", "ACTIVE", "PHASE", "GATEWAYS", "PROTECTION")

_MAX_TOPICS = 20  # Maximum number of topics in the description of a route. JSON has all of them.
_SETTLE_SECONDS, _LOOK_SECONDS = 4.0, 0.25


def add(parser: Parser) -> None:
    """Add the commands."""
    add_global_options(parser, is_shown=False)
    route = parser.add_commands()
    verb(route, "list", "list all routes", _list)
    describe = verb(
        route, "describe", "show one route, with its ports, its gateways and its last switchover", _describe
    )
    clients = verb(route, "clients", "list the clients of a route's gateways, and clients that bypass them", _clients)
    create = verb(route, "create", "create a route, whose clients can move between the clusters of a link", _create)
    update = verb(route, "update", "change a route", _update)
    delete = verb(route, "delete", "delete a route that no gateway serves; changes no topic", _delete)
    fail_over = verb(
        route, "failover", "move the running clients to the local cluster, if the remote one is lost", failover.run
    )
    for parser in (describe, clients, create, update, delete, fail_over):
        parser.add_argument("name", metavar="ROUTE")
    failover.add_options(fail_over)
    create.add_argument("--link", required=True, metavar="LINK", help="name of a BIDIRECTIONAL link")
    create.add_argument(
        "--advertise",
        required=True,
        metavar="HOST:PORT",
        help="address at which clients reach the gateways; each broker gets one of the next ports",
    )
    for parser, default in ((create, "default: all of the link"), (update, "replaces the list")):
        parser.add_argument(
            *("--topic", "-t"),
            action="append",
            default=[],
            metavar="MIRROR_TOPIC",
            help=f"mirror topic that moves with the route; may be repeated; {default}",
        )
    update.add_argument("--all-topics", action="store_true", help="move all mirror topics of the link")
    add_max_pause(create, "default 5s")
    add_max_pause(update, "default: unchanged")
    for parser in (create, update):
        _add_protection(parser)
        parser.add_argument("--dry-run", action="store_true", help="only validate, change nothing")
    delete.add_argument("--force", action="store_true", help="delete the route although it has gateways")


def _add_protection(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--acknowledge",
        type=str.lower,
        choices=["async", "sync"],
        help="preview: with sync, clients wait until the standby has their records; it also resets the next two options",
    )
    parser.add_argument(
        "--sync-timeout",
        type=_sync_timeout,
        default=0,
        metavar="DURATION",
        help="let clients go on without the standby after this time; default: they keep waiting",
    )
    parser.add_argument(
        "--allow-release", action="store_true", help="let clients go on without the standby when a gateway gets SIGUSR1"
    )


def _sync_timeout(text: str) -> int:
    if value := milliseconds(text):
        return value
    raise argparse.ArgumentTypeError(
        f'"{text}" is too short; try 10s, or remove the timeout with `--acknowledge sync` alone'
    )


def _protection(options: argparse.Namespace) -> dict[str, Any]:
    """Return the fields of a route that the options for its protection set."""
    fields = {"sync_timeout_ms": options.sync_timeout, "allow_release": options.allow_release}
    if options.acknowledge is None:
        return {name: value for name, value in fields.items() if value}
    return {"acknowledge": f"ACKNOWLEDGE_{options.acknowledge.upper()}", **fields}


def add_max_pause(parser: argparse.ArgumentParser, default: str) -> None:
    """Add the option for the time limit of a switchover. Its value is 0 if it is not given, as in the API."""
    parser.add_argument(
        "--max-pause",
        type=_max_pause,
        default=0,
        metavar="DURATION",
        help=f"abort a switchover if writes are held for this time before its point of no return; {default}",
    )


def get(channel: grpc.Channel, name: str) -> v1.Route:
    """Return the route of that name."""
    route: v1.Route = ask(channel, v1.GetRouteRequest(name=name))
    return route


def side(value: v1.RouteSide.ValueType) -> str:
    """Return a side as `--to` names it."""
    return name_of(v1.RouteSide, value).lower()


def seconds(ms: int) -> str:
    """Return a short duration without rounding it, such as "1.85 s"."""
    return f"{ms / 1000:g} s"


def _max_pause(text: str) -> int:
    if value := milliseconds(text):
        return value
    raise argparse.ArgumentTypeError(f'"{text}" is too short, because every switchover holds writes; try 5s')


def _list(channel: grpc.Channel, options: argparse.Namespace) -> int:
    response: v1.ListRoutesResponse = ask(channel, v1.ListRoutesRequest())
    return show(options, response, ("NAME", *COLUMNS), table_rows(response.routes))


def table_rows(found: Iterable[v1.Route]) -> list[tuple[str, ...]]:
    """Return a row for each route, with its name and the `COLUMNS`."""
    return [
        (
            route.name,
            route.link,
            route.advertise,
            side(route.active),
            name_of(v1.RoutePhase, route.phase),
            _count(route),
            route.protection.state,
        )
        for route in found
    ]


def _count(route: v1.Route) -> str:
    silent = sum(gateway.is_silent for gateway in route.gateways)
    return f"{len(route.gateways)}{f' ({silent} silent)' if silent else ''}"


def _describe(channel: grpc.Channel, options: argparse.Namespace) -> int:
    return _show(options, get(channel, options.name))


def _create(channel: grpc.Channel, options: argparse.Namespace) -> int:
    route = v1.Route(
        name=options.name,
        link=options.link,
        advertise=options.advertise,
        topics=options.topic,
        max_pause_ms=options.max_pause,
        **_protection(options),
    )
    return _send(channel, v1.CreateRouteRequest(route=route), options)


def _update(channel: grpc.Channel, options: argparse.Namespace) -> int:
    if options.topic and options.all_topics:
        raise UsageError("--topic and --all-topics contradict each other; use one of them")
    given = {"topics": options.topic or options.all_topics, "max_pause_ms": options.max_pause}
    given |= dict.fromkeys(_protection(options), True)
    if not any(given.values()):
        raise UsageError("nothing to change; add --topic, --all-topics, --max-pause or --acknowledge")
    route = v1.Route(name=options.name, topics=options.topic, max_pause_ms=options.max_pause, **_protection(options))
    request = v1.UpdateRouteRequest(route=route)
    request.update_mask.paths.extend(field for field, value in given.items() if value)
    return _send(channel, request, options)


def _send(channel: grpc.Channel, request: Any, options: argparse.Namespace) -> int:
    request.validate_only = options.dry_run
    route = ask(channel, request)
    _show(options, _settled(channel, route) if _protection(options) and not options.dry_run else route)
    if options.dry_run:
        print_dry_run("The route is valid.")
    return 0


def _settled(channel: grpc.Channel, route: v1.Route) -> v1.Route:
    """Wait briefly for the gateways, because a route is DEGRADED until they have confirmed a change of its protection."""
    give_up_at = time.monotonic() + _SETTLE_SECONDS
    with suppress(grpc.RpcError):  # The change is stored, so the command has succeeded.
        while route.gateways and route.protection.state == "DEGRADED" and time.monotonic() < give_up_at:
            time.sleep(_LOOK_SECONDS)
            route = get(channel, route.name)
    return route


def _delete(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = v1.DeleteRouteRequest(name=options.name, force=options.force)
    response = ask(channel, request)
    return show(options, response, None, [(f"Route {options.name} deleted.",)])


def _clients(channel: grpc.Channel, options: argparse.Namespace) -> int:
    request = v1.ListRouteClientsRequest(name=options.name)
    response: v1.ListRouteClientsResponse = ask(channel, request)
    rows = [
        (client.gateway or "BYPASSED", client.client_id, client.host, client.software, _usage(client))
        for client in sorted(response.clients, key=lambda client: (client.gateway, client.client_id, client.host))
    ]
    show(options, response, ("GATEWAY", "CLIENT ID", "HOST", "SOFTWARE", "USES"), rows)
    bypassing = sum(not client.gateway for client in response.clients)
    if bypassing and not is_for_scripts(options):
        sys.stdout.flush()
        print(
            f"A switchover is refused while clients bypass the gateways ({bypassing} now). Give them the address of the "
            "route, or stop them.",
            file=sys.stderr,
        )
    return 0


def _usage(client: v1.RouteClient) -> str:
    lists = (
        ("writes", client.written_topics),
        ("reads", client.read_topics),
        ("group", client.groups),
        ("transactional id", client.transactional_ids),
        ("producer id", client.producer_ids),
    )
    notes = (
        (f"{client.unlisted_names:,} topics, groups and transactional ids", client.unlisted_names),
        ("acks=0", client.uses_acks_zero),
        ("no idempotence", client.lacks_idempotence),
        (f"login {client.user or 'unknown'} ({client.mechanism})", client.mechanism),
    )
    return "; ".join(
        [*(f"{word} {some_of(values)}" for word, values in lists if values), *(text for text, has in notes if has)]
    )


def _show(options: argparse.Namespace, route: v1.Route) -> int:
    ports = sorted(route.broker_ports.items(), key=lambda entry: entry[1])
    rows = [
        ("name", route.name),
        ("link", route.link),
        ("address", route.advertise),
        ("broker ports", ", ".join(f"{port} (broker {broker})" for broker, port in ports)),
        ("topics", some_of(route.topics, _MAX_TOPICS) or "all mirror topics of the link"),
        ("max pause", seconds(route.max_pause_ms) if route.max_pause_ms else ""),
        ("protection", ": ".join(filter(None, (route.protection.state, route.protection.reason)))),
        *(("not protected", text) for text in route.protection.unprotected if text != route.protection.reason),
        ("sync timeout", seconds(route.sync_timeout_ms) if route.sync_timeout_ms else ""),
        ("release", _release(route)),
        # A route that was only validated may have no state.
        ("active cluster", side(route.active) if route.active else ""),
        ("phase", name_of(v1.RoutePhase, route.phase) if route.phase else ""),
        *(
            (
                "gateway",
                f"{gateway.name}: {'silent' if gateway.is_silent else counted(gateway.connections, 'connection')}",
            )
            for gateway in route.gateways
        ),
        (
            "failover" if route.switchover.is_failover else "switchover",
            _switchover(route.switchover) if route.switchover.attempt else "",
        ),
        ("loss", route.switchover.loss.summary),
        ("why", route.switchover.message),
        *(("warning", text) for text in route.switchover.warnings),
        *(("problem", f"{problem.title}. {problem.help}") for problem in route.problems),
    ]
    return show(options, route, None, [row for row in rows if row[1]])


def _release(route: v1.Route) -> str:
    if route.allow_release:
        return "allowed"
    if route.acknowledge == v1.ACKNOWLEDGE_SYNC and not route.sync_timeout_ms:
        return "not allowed, so clients stop while the engine or the standby is down (see --allow-release)"
    return ""


def _switchover(switchover: v1.Switchover) -> str:
    pause = f", writes held for {seconds(switchover.pause_ms)}" if switchover.pause_ms else ""
    return f"to {side(switchover.to)}: {name_of(v1.SwitchoverResult, switchover.result)}{pause}"
