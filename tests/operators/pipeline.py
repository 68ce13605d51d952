"""Apply an unchanged Terraform configuration, as a pipeline does. A pipeline reads no warnings."""

from tests.operators.snapshot import Violation


def apply(play):
    """Run `terraform apply`, and return whether it has succeeded.

    It may correct drift, and it may fail. The ledger accepts no deleted topic, because no operator has read the plan.

    Raises:
        Violation: It has undone a disaster recovery, or has not done what its plan said.
    """
    terraform, before = play.stage.terraform, play.snapshot
    if terraform is None:
        return False
    applied = terraform.apply(check=False)
    errors = [f"{one['summary']}: {one['detail']}" for one in applied.diagnostics()]
    play.say("\n".join([*(f"{action} {address}" for address, action in applied.actions.items()), *errors]))
    if "bug in the provider" in applied.output or "Traceback" in applied.output:
        raise Violation(3, "the provider crashes", errors)
    after = play.stage.look()
    has_begun = any(event["type"] == "apply_start" for event in applied.events)
    if not has_begun and before.properties != after.properties:
        raise Violation(3, "a plan has an effect", errors)
    for text in _undone(before, after):
        raise Violation(3, "terraform undoes a disaster recovery", text)
    if has_begun and applied.code == 0 and (planned := terraform.plan()).actions:
        raise Violation(3, "terraform apply has no effect", f"the next plan has {planned.actions}")
    return applied.code == 0


def _undone(before, after):
    moved = [mirror for mirror in before.mirrors.values() if mirror.is_stopped or mirror.is_reversed]
    if moved and (after.link is None or after.link.link_id != before.link.link_id):
        yield f"the link of {moved[0]} is replaced"
    for mirror in before.mirrors.values():
        now = after.mirrors.get(mirror.name)
        if now is None:
            yield from [f"{mirror} is deleted"] * (mirror in moved)
        elif not mirror.is_pending and (now.source, now.is_stopped) != (mirror.source, mirror.is_stopped):
            yield f"{mirror} has become {now}"
