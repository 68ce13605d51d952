"""The action `clusterlink_failback`."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final

from clusterlink_proto import recovery, v1
from clusterlink_provider.engine_errors import EngineError
from clusterlink_provider.framework import cty
from clusterlink_provider.framework.diagnostics import DiagnosticError, sentence
from clusterlink_provider.framework.planning import Object
from clusterlink_provider.framework.provider import ActionContext, Context
from clusterlink_provider.framework.schema import Schema, optional
from clusterlink_provider.resources import validators
from clusterlink_provider.resources.actions.mirror_changes import IGNORE_TRANSACTIONS
from clusterlink_provider.resources.actions.running import LINK, Run, WithoutRules, timeout_attribute
from clusterlink_provider.resources.actions.saving import NotSavedError, save
from clusterlink_provider.resources.session import Session

_DEFAULT_TIMEOUT: Final = "1h"
_CALL_SECONDS: Final = 60.0
_REPEAT: Final = "Invoke the action again to go on."


class FailbackAction(WithoutRules):
    """Return of all routes and mirror topics of a link to the remote cluster."""

    type_name = "clusterlink_failback"
    schema = Schema(
        description="Returns a link to its remote cluster after a failover, as `clusterlink failback` does. Records that only "
        "that cluster has are lost unless `save_to` keeps them. While clients without a gateway run, it fails and names "
        "them; invoke it again when they are stopped.",
        attributes={
            "link": LINK,
            "save_to": optional(
                "Folder in which the records that would be lost are saved first. This needs the role `admin`.",
                cty.STRING,
                validators.not_blank,
            ),
            "accept_risks": optional(
                "Whether routes move although their checks find risks. Default `false`.", cty.BOOL
            ),
            "ignore_transactions": IGNORE_TRANSACTIONS,
            "timeout": timeout_attribute(_DEFAULT_TIMEOUT, "Longest time to wait."),
        },
    )

    def plan(self, context: Context[Session], config: Object) -> None:
        """Show what is left to do. A refusal is only a warning, because its cause may be gone at the apply."""
        if context.session is None or not cty.is_wholly_known(config):
            return
        try:
            plan = context.session.client.plan_failback(_request(config), seconds=_CALL_SECONDS)
        except EngineError as error:
            context.diagnostics.warning("Failback would fail", sentence(error.message))
            return
        saved = [f"Discarded records are first saved in {config['save_to']}."] * bool(
            config["save_to"] and plan.discards
        )
        texts = [*plan.preview, *saved, *plan.warnings] or [plan.text]
        context.diagnostics.warning(f"Failback of the link {config['link']}", "\n".join(texts))

    def invoke(self, context: ActionContext[Session], config: Object) -> Iterator[str]:
        """Take the steps of one plan after the other."""
        run, request = Run(context, config, _DEFAULT_TIMEOUT), _request(config)
        client, warnings = run.session.client, dict[str, None]()
        plan = first = client.plan_failback(request, seconds=_CALL_SECONDS)
        request.confirmed_at.CopyFrom(
            plan.time
        )  # Only `accept_risks` accepts risks: the user has seen an earlier plan.
        while not plan.is_done:
            if plan.needs_user:
                raise DiagnosticError.of("Failback needs your help", f"{plan.text}\n\n{_REPEAT}")
            if why := run.why_ended():
                raise DiagnosticError.of("Failback is not complete", f"It did not end {why}: {plan.text}. {_REPEAT}")
            yield from run.progress(sentence(plan.text))
            try:
                while plan.steps and not run.is_interrupted:
                    yield from _take(run, plan.steps.pop(0), config["save_to"], first)
                run.pause()
                plan = client.plan_failback(request, seconds=_CALL_SECONDS)
            except EngineError as error:
                del plan.steps[:]
                yield from run.missed(error, _REPEAT)
            else:
                run.heard()
                warnings |= dict.fromkeys(plan.warnings)
        if warnings:
            context.diagnostics.warning(
                "Failback has completed with warnings", "\n".join(f"- {text}" for text in warnings)
            )
        yield from plan.text.splitlines()


def _take(run: Run, step: v1.RecoveryStep, folder: str | None, first: v1.RecoveryPlan) -> list[str]:
    """Take a step, and return the sentences about the records that it has saved."""
    reports: list[str] = []
    keep = (lambda discards: reports.append(save(run, discards, Path(folder)))) if folder else None
    try:
        failures = recovery.take(step, partial(run.session.client.send_step, seconds=_CALL_SECONDS), keep, first)
    except NotSavedError as error:
        failures = [f"{step.truncate_and_restore.name} was not restored: {error}."]
    if failures:
        raise DiagnosticError.of("Failback has failed", f"{failures[0]} {_REPEAT}")
    return [text for text in reports if text]


def _request(config: Object) -> v1.PlanFailbackRequest:
    return v1.PlanFailbackRequest(
        link=config["link"], ignore_transactions=config["ignore_transactions"], accept_risks=config["accept_risks"]
    )
