"""Read the link files of Cluster Linking, with the JSON files that `kafka-cluster-links` takes beside them."""

from dataclasses import dataclass

from clusterlink_engine.convert import confluent
from clusterlink_engine.convert.confluent import FEATURES, Feature
from clusterlink_engine.convert.draft import Draft, Setting, Settings
from clusterlink_engine.convert.tree import Node
from clusterlink_proto import v1


@dataclass
class LinkFile:
    """Settings of a link. `config_map` says which ConfigMap has the file, and is empty for a file of its own."""

    name: str
    settings: Settings
    config_map: str


@dataclass
class Filters:
    """Filters of a feature from a JSON file."""

    feature: Feature
    setting: Setting
    config_map: str


def filters(document: Node, config_map: str) -> list[Filters]:
    """Return the filters of a JSON file, or nothing if it is another kind of file."""
    return [
        Filters(feature, confluent.filters_setting(feature, document[feature.json_key]), config_map)
        for feature in FEATURES
        if document[feature.json_key]
    ]


def join(files: list[LinkFile | Filters]) -> None:
    """Add each file with filters to the settings of its link: the only one, or else the one that was named before it.

    Raises:
        ConvertError: It is not clear which link that is, or the link has other filters.
    """
    links = [file for file in files if isinstance(file, LinkFile)]
    previous: list[LinkFile] = []
    for file in files:
        if isinstance(file, LinkFile):
            previous = [file]
            continue
        # The order in a ConfigMap means nothing, because Kubernetes sorts its keys.
        beside = [link for link in links if file.config_map and link.config_map == file.config_map]
        owners = beside or (links if len(links) == 1 else previous)
        if not links:
            raise file.setting.error("these are the filters of a link; also name its file, such as link.config")
        if len(owners) != 1:
            raise file.setting.error(
                "there are several link files; name each file with filters as an argument after that of its link"
            )
        other = owners[0].settings.get(file.feature.filters)
        if other and other.text and other.text != file.setting.text:
            raise file.setting.error(f"the link already has such filters from {other.place}; leave one of them out")
        owners[0].settings[file.feature.filters] = file.setting


def convert(file: LinkFile) -> Draft:
    """Return the link that replaces one of Confluent.

    Raises:
        ConvertError: A setting is invalid, or a file with filters is missing.
    """
    texts = {key: setting.text for key, setting in file.settings.items()}
    lacking = [
        feature
        for feature in FEATURES
        if texts.get(feature.switch, "").lower() == "true" and not texts.get(feature.filters)
    ]
    if lacking:
        raise file.settings[lacking[0].switch].error(
            f"the filters are missing; after this file, name the JSON that you gave to "
            f"{' and '.join(feature.option for feature in lacking)}. If there was none, nothing was copied, so remove "
            f"{' and '.join(feature.switch for feature in lacking)}"
        )
    draft = Draft(v1.Link(name=file.name))
    ignored = confluent.apply(draft, file.settings, {})
    draft.notes.append(
        "The file does not have the name of the link, its mirror topics, or what `link create` got as options. Add them."
    )
    draft.note_unused(ignored)
    return draft
