"""The preview and the run of a switchover, for the attribute `active` and for the action."""

from collections.abc import Callable, Generator, Iterator
from typing import Final

from clusterlink_proto import v1
from clusterlink_provider.engine_client import EngineClient
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework.diagnostics import DiagnosticError, Diagnostics, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.resources import durations, validators
from clusterlink_provider.resources.actions.running import ActionRun
from clusterlink_provider.resources.route.convert import is_switching, phase, side

DEFAULT_TIMEOUT: Final = "10m"
MAX_PAUSE: Final = (
    "Longest time for which a switchover holds writes before its point of no return, from `100ms` to `5m`. If it "
    "passes, the switchover is aborted."
)
ACCEPT_RISKS: Final = (
    "Whether a switchover starts although its checks find risks, such as producers with `acks=0`. Findings that "
    "refuse it cannot be accepted. Default `false`."
)
valid_side: Final = validators.one_of("REMOTE", "LOCAL")

# The checks ask both clusters, but a plan must not hang.
PREVIEW_SECONDS: Final = 30.0

# The engine has the same limits, and a test compares the two.
valid_pause: Final = durations.duration_between("100ms", "5m")


def request(name: str, to: str, config: Object) -> v1.SwitchoverRequest:
    """Return the request for a side, with the known `max_pause` and `accept_risks` of a configuration."""
    pause = config["max_pause"]
    return v1.SwitchoverRequest(
        name=name,
        to=v1.RouteSide.Value(f"ROUTE_SIDE_{to}"),
        max_pause_ms=durations.milliseconds(pause) if isinstance(pause, str) else 0,
        accept_risks=config["accept_risks"] is True,
    )


def preview(client: EngineClient, wanted: v1.SwitchoverRequest, diagnostics: Diagnostics) -> None:
    """Report what a switchover would do. Findings are only warnings, because they may be gone at the apply."""
    try:
        response = client.switch_over(wanted, seconds=PREVIEW_SECONDS, validate_only=True)
    except EngineError as error:
        diagnostics.warning(
            "Switchover could not be checked",
            f"The checks of the route {wanted.name} did not run: {sentence(error.message)} Apply runs them again.",
        )
        return
    if response.route.active != wanted.to:
        diagnostics.warning(
            "Clients move to the other cluster",
            f"Apply moves the clients of the route {wanted.name} to the {side(wanted.to)} cluster, and reverses its "
            "mirror topics. The gateways hold all writes meanwhile.",
        )
    # Terraform shows only one of the warnings with the same title, so each kind is one list.
    if refusals := _listed(response, refuses=True):
        diagnostics.warning("Switchover would be refused", f"Apply fails unless this is solved first:\n\n{refusals}")
    if risks := _listed(response, refuses=False):
        effect = "accepts them" if wanted.accept_risks else "fails unless they are solved, or `accept_risks` is true"
        diagnostics.warning("Switchover has risks", f"The checks found risks. Apply {effect}:\n\n{risks}")


def perform(
    run: ActionRun,
    wanted: v1.SwitchoverRequest,
    diagnostics: Diagnostics,
    seen: Callable[[v1.Route], None] = lambda _: None,
) -> Iterator[str]:
    """Start a switchover or join the running one, wait for its end, and yield its progress.

    `seen` gets the route of each response, so that the caller knows the last one after an error too.

    Raises:
        DiagnosticError: It was refused or aborted, or its result is not known.
    """
    if run.is_interrupted:
        raise DiagnosticError.of(
            "Switchover was not started",
            f"Apply was interrupted, so the clients of the route {wanted.name} were not moved.",
        )
    response = run.session.client.switch_over(wanted, seconds=run.seconds)
    route = response.route
    seen(route)
    if not response.is_started and not is_switching(route):
        if route.active != wanted.to:
            raise _refused(response)
        yield f"The route {route.name} is on the {side(route.active)} cluster already."
        return
    route = yield from follow(run, route, seen)
    yield _result(route, diagnostics)


def follow(
    run: ActionRun, route: v1.Route, seen: Callable[[v1.Route], None] = lambda _: None
) -> Generator[str, None, v1.Route]:
    """Yield the progress of a switchover or a failover, and return the route at its end.

    Raises:
        DiagnosticError: Its result is not known.
    """
    run.heard()
    look = f"See `clusterlink route describe {route.name}`."
    while is_switching(route):
        progress = sentence(": ".join(filter(None, [phase(route), route.switchover.message])))
        if why := run.why_ended():
            what, cancel = "failover" if route.switchover.is_failover else "switchover", ""
            if not route.switchover.is_failover:
                cancel = f" Before its point of no return, `clusterlink switchover {route.name} --cancel` aborts it."
            raise DiagnosticError.of(
                f"{what.capitalize()} is still running",
                f"The {what} of the route {route.name} did not end {why}. Its phase is {progress} The engine "
                f"continues.{cancel}",
            )
        yield from run.progress(progress)
        run.pause()
        try:
            found = run.session.client.get_route(route.name)
        except EngineError as error:
            yield from run.missed(error, f"The switchover continues or is aborted when an engine runs. {look}")
            continue
        run.heard()
        if found is not None:
            seen(found)
        if found is None or found.switchover.attempt != route.switchover.attempt:
            raise DiagnosticError.of(
                "Result of the switchover is unknown",
                f"Another client has deleted the route {route.name}, or has started another switchover. {look}",
            )
        route = found
    return route


def _result(route: v1.Route, diagnostics: Diagnostics) -> str:
    ended = route.switchover
    if route.active != ended.to:
        raise DiagnosticError.of(
            "Switchover was aborted",
            f"The clients of the route {route.name} stay on the {side(route.active)} cluster: "
            f"{sentence(ended.message)} The next apply tries again.",
        )
    if ended.warnings:
        diagnostics.warning("Switchover has completed with warnings", "\n".join(f"- {text}" for text in ended.warnings))
    return (
        f"The route {route.name} has moved to the {side(route.active)} cluster. Writes were held for "
        f"{ended.pause_ms / 1000:g} s."
    )


def _refused(response: v1.SwitchoverResponse) -> DiagnosticError:
    refusals, risks = _listed(response, refuses=True), _listed(response, refuses=False)
    parts = [
        refusals and f"Solve this first:\n\n{refusals}",
        risks and f"Solve these risks, or set `accept_risks = true`:\n\n{risks}",
    ]
    found = "\n\n".join(filter(None, parts))
    return DiagnosticError.of(
        "Switchover is refused", f"The clients of the route {response.route.name} were not moved. {found}"
    )


def _listed(response: v1.SwitchoverResponse, *, refuses: bool) -> str:
    return "\n".join(f"- {found.code}: {found.message}" for found in response.findings if found.refuses == refuses)
