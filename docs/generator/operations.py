"""Page of the operations, from their table."""

from clusterlink_proto.operations.options import OPTIONS, Clients
from clusterlink_proto.operations.table import OPERATIONS, OperationSpec
from generator.markdown import codes, paragraph, table_head, table_row


def page() -> tuple[str, list[str]]:
    """Return the title and the lines of the page."""
    admin_options = codes(name for name, option in OPTIONS.items() if option.needs_admin)
    lines = paragraph(
        f"""
        An operation has the same options, role and limits on the [command line](command-line.md), in
        [Terraform](terraform.md), the console, the API and [Kafka REST](rest-v3.md). A flag has hyphens instead of
        underscores. These options always need the role admin: {admin_options}. Before an operation deletes a record that
        has no other copy, it [sets it aside](../concepts/last-copies.md).
        """
    )
    lines += table_head("command", "action", "role", "options", "can delete")
    return "Operations", [*lines, *map(_row, OPERATIONS.values())]


def _row(row: OperationSpec) -> str:
    action = f"[`{row.action}`](../actions/{row.action.removeprefix('clusterlink_')}.md)" if row.action else ""
    options = codes(option.name for option in row.offered(Clients.COMMAND_LINE) if not option.short_for)
    return table_row(f"`{row.command}`", action, "admin" if row.needs_admin else "operator", options, row.destroys)
