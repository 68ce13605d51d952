"""Page of the operations, from their table."""

from clusterlink_proto.operations.table import OPERATIONS, OperationSpec
from generator.markdown import codes, paragraph, table_head, table_row


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    lines = paragraph(
        """
        An operation has the same role and limits on the [command line](command-line.md), in [Terraform](terraform.md), the
        console, the API and [Kafka REST](rest-v3.md). Before it deletes a record that has no other copy, it
        [sets it aside](recovery.md#records-that-are-set-aside). The table has the names of options in
        Terraform and the console, and
        `--help` has the flags. Kafka REST takes only `differences`.
        """
    )
    lines += table_head("command", "action", "options", "needs the role admin", "can delete")
    return "Operations", [*lines, *map(_row, OPERATIONS.values())]


def _row(row: OperationSpec) -> str:
    action = f"[`{row.action}`](../actions/{row.action.removeprefix('clusterlink_')}.md)" if row.action else ""
    options = [option for option in row.options if option.clients]
    admin = [option.name for option in options if option.needs_admin] + [
        *(row.admin_differences if row.differences else ())
    ]
    needed = "always" if row.needs_admin else f"with {codes(admin)}" if admin else ""
    return table_row(f"`{row.command}`", action, codes(option.name for option in options), needed, row.destroys)
