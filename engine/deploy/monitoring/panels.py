"""Kinds of Grafana panels that the dashboard is made of: a number, a graph and a list."""

from collections.abc import Sequence

from grafana_foundation_sdk.builders import common, stat, table, timeseries
from grafana_foundation_sdk.builders import dashboard as dashboards
from grafana_foundation_sdk.builders.prometheus import Dataquery
from grafana_foundation_sdk.models.common import (
    BigValueColorMode,
    BigValueGraphMode,
    LegendDisplayMode,
    LegendPlacement,
    SortOrder,
    StackingMode,
    TooltipDisplayMode,
)
from grafana_foundation_sdk.models.dashboard import (
    DataSourceRef,
    DataTransformerConfig,
    DynamicConfigValue,
    Threshold,
)
from grafana_foundation_sdk.models.prometheus import PromQueryFormat

SOURCE = DataSourceRef(type_val="prometheus", uid="${datasource}")

GREEN, ORANGE, RED = "green", "orange", "red"

SECONDS, BYTES, COUNT, SHARE = "s", "bytes", "short", "percentunit"


def _query(expression: str, legend: str = "", *, name: str = "A", instant: bool = False) -> Dataquery:
    query = Dataquery().expr(expression).ref_id(name).datasource(SOURCE)
    if instant:
        return query.instant().format(PromQueryFormat.TABLE)
    return query.range().legend_format(legend)


def number_panel(
    title: str, text: str, expression: str, unit: str = COUNT, *, orange: float | None = None, red: float | None = None
) -> stat.Panel:
    """Return a panel with one large number. It is green below the limits."""
    steps = [Threshold(value=None, color=GREEN)]
    steps += [Threshold(value=value, color=color) for value, color in ((orange, ORANGE), (red, RED)) if value]
    return (
        stat.Panel()
        .title(title)
        .description(text)
        .datasource(SOURCE)
        .with_target(_query(expression))
        .unit(unit)
        .decimals(0)
        .no_value("unknown")
        .thresholds(dashboards.ThresholdsConfig().steps(steps))
        .reduce_options(common.ReduceDataOptions().calcs(["lastNotNull"]))
        .color_mode(BigValueColorMode.VALUE)
        .graph_mode(BigValueGraphMode.AREA)
        .height(4)
        .span(4)
    )


def graph_panel(
    title: str,
    text: str,
    queries: Sequence[tuple[str, str]],
    unit: str = COUNT,
    *,
    width: int = 8,
    is_stacked: bool = False,
) -> timeseries.Panel:
    """Return a panel with lines over time, one for each series of the queries with their legends."""
    panel = (
        timeseries.Panel()
        .title(title)
        .description(text)
        .datasource(SOURCE)
        .unit(unit)
        .min(0)
        .fill_opacity(40 if is_stacked else 8)
        .legend(
            common.VizLegendOptions()
            .display_mode(LegendDisplayMode.LIST)
            .placement(LegendPlacement.BOTTOM)
            .show_legend(True)
        )
        .tooltip(common.VizTooltipOptions().mode(TooltipDisplayMode.MULTI).sort(SortOrder.DESCENDING))
        .height(8)
        .span(width)
    )
    if is_stacked:
        panel = panel.stacking(common.StackingConfig().mode(StackingMode.NORMAL))
    for number, (expression, legend) in enumerate(queries):
        panel = panel.with_target(_query(expression, legend, name=chr(ord("A") + number)))
    return panel


def list_panel(
    title: str,
    text: str,
    columns: Sequence[tuple[str, str, str]],
    labels: Sequence[tuple[str, str]],
    *,
    nothing: str,
    width: int = 12,
    height: int = 8,
) -> table.Panel:
    """Return a panel with a table of the current values.

    Args:
        title: Title of the panel.
        text: Description of the panel.
        columns: Title, unit and query of each column with numbers. An empty title hides the numbers.
        labels: Labels that are columns, with their titles.
        nothing: Text if there are no rows.
        width: Width of the panel; the dashboard has 24 columns.
        height: Height of the panel.
    """
    panel = table.Panel().title(title).description(text).datasource(SOURCE).no_value(nothing).height(height).span(width)
    names = dict(labels)
    shown = [label for label, _ in labels]
    for number, (column, unit, expression) in enumerate(columns):
        name = chr(ord("A") + number)
        value = f"Value #{name}" if len(columns) > 1 else "Value"
        panel = panel.with_target(_query(expression, name=name, instant=True))
        if column:
            names[value] = column
            shown.append(value)
            panel = panel.override_by_name(column, [DynamicConfigValue(id_val="unit", value=unit)])
    if len(columns) > 1:
        panel = panel.with_transformation(DataTransformerConfig(id_val="merge", options={}))
    if columns[0][0]:
        panel = panel.sort_by([common.TableSortByFieldState().display_name(columns[0][0]).desc(True)])
    return panel.with_transformation(
        DataTransformerConfig(id_val="filterFieldsByName", options={"include": {"names": shown}})
    ).with_transformation(
        DataTransformerConfig(
            id_val="organize",
            options={"renameByName": names, "indexByName": {name: place for place, name in enumerate(shown)}},
        )
    )
