"""Recognize files by their content, and convert them together."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import PurePath

from clusterlink_engine.api.convert import link_spec
from clusterlink_engine.configs import java_properties, link_properties, text
from clusterlink_engine.convert import confluent_state, connectors, dedicated, flow, link_settings, strimzi, tree
from clusterlink_engine.convert.draft import ConvertError, Draft, Setting, Settings, link_name
from clusterlink_engine.errors import InvalidArgumentError
from clusterlink_engine.model.specs import check_link
from clusterlink_engine.settings import Limits
from clusterlink_proto import v1

# With a comment or a Markdown fence before it, so that the error names that line.
_JSON = re.compile(r"\s*(?:(?://|```).*\n\s*)*+(\{\s*[\"}]|\[\s*[{\]])")
_YAML = re.compile(r"^[ \t]*(apiVersion|kind)[ \t]*:", re.MULTILINE)
# After a broken line, a part of a secret is taken for a key. So only keys that look like settings are shown.
_SHOWN_KEY = re.compile(r"([\w>-]{1,100}\.){1,12}[a-z][a-z0-9-]{0,40}|clusters|topics|groups|transforms|enabled")
_KINDS = (
    "name an mm2.properties, a MirrorSourceConnector, a KafkaMirrorMaker2, a link.config, or a Terraform state as JSON "
    "(`terraform show -json`)"
)


@dataclass
class Conversion:
    """Links that were converted, and why the others were not."""

    drafts: list[Draft] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)


def convert(files: Mapping[str, bytes]) -> Conversion:
    """Convert the content of files, given by name.

    Raises:
        ConvertError: A file is not of a known kind, is invalid, or describes no link.
        ConfigError: A file is not text.
    """
    found = _Found()
    for name, data in files.items():
        found.read(name, data)
    found.add_flows(connectors.flows(found.connectors))
    result = Conversion()
    for title, make in found.links:
        try:
            result.drafts.append(_checked(make(), result.drafts))
        except ConvertError as error:
            result.refusals.append(f"{title} is not converted: {str(error).removesuffix('.')}.")
    return result


class _Found:
    """What the files describe. Each link is converted later, so that it can be refused alone."""

    def __init__(self) -> None:
        self.links: list[tuple[str, Callable[[], Draft]]] = []
        self.connectors: list[Settings] = []  # The connectors of one flow are often in several files.

    def read(self, file: str, data: bytes) -> None:
        """Add what a file describes."""
        content = text.decode(data, file, otherwise="iso-8859-1")
        before = len(self.links) + len(self.connectors)
        if _JSON.match(content):
            self._read_document(tree.from_json(content, file))
        elif _YAML.search(content):
            for document in tree.from_yaml(content, file):
                self._read_document(document)
        else:
            self._read_properties(file, _settings(java_properties.parse(data, file)))
        if len(self.links) + len(self.connectors) == before:
            raise ConvertError(f"{file}: there is nothing to convert in this file; {_KINDS}")

    def add_flows(self, flows: Iterable[flow.Flow]) -> None:
        """Add flows of MirrorMaker 2."""
        self.links += [(f"The flow {found.source}->{found.target}", partial(flow.convert, found)) for found in flows]

    def _read_properties(self, file: str, settings: Settings) -> None:
        has_flows = any("->" in key for key in settings)
        if connectors.CLASS in settings and not has_flows:
            self._add_connector(settings)
        elif "clusters" in settings:
            self.add_flows(dedicated.flows(settings))
        elif has_flows:
            raise ConvertError(f"{file}: the aliases of the clusters are missing; add clusters = SOURCE, TARGET")
        elif any(key in link_properties.NAMES or link_settings.is_connection(key) for key in settings):
            name = link_name(PurePath(file).stem)
            self.links.append((f"The link {name}", partial(_from_link_config, name, settings)))

    def _read_document(self, document: tree.Node) -> None:
        for node in _objects(document):
            kind = node["kind"].text()
            if kind == "KafkaMirrorMaker2":
                self.add_flows(strimzi.flows(node))
            elif kind == "KafkaConnector":
                spec = node["spec"]
                self._add_connector(spec["config"].settings() | {connectors.CLASS: spec["class"].setting()})
            elif kind:
                continue
            elif confluent_state.is_state(node):
                links = confluent_state.links(node)
                self.links += [(f"The link {link.name}", partial(confluent_state.convert, link)) for link in links]
            elif node[connectors.CLASS]:
                self._add_connector(node.settings())
            elif isinstance(node["config"].value, dict):
                self._add_connector(node["config"].settings())

    def _add_connector(self, settings: Settings) -> None:
        if connectors.is_mirror_maker(settings):
            self.connectors.append(settings)


def _objects(document: tree.Node) -> list[tree.Node]:
    """Return the objects of a document, which may be a list, also in the form of Kubernetes."""
    if isinstance(document.value, dict) and document["items"]:
        document = document["items"]
    nodes = document.elements() if isinstance(document.value, list) else [document]
    return [node for node in nodes if isinstance(node.value, dict)]


def _settings(properties: java_properties.Properties) -> Settings:
    found = {}
    for key, value in properties.items():
        place = properties.where(key)
        is_shown = value and _SHOWN_KEY.fullmatch(key)
        found[key] = Setting(value.strip(), key if is_shown else f"line {place.rpartition(':')[2]}", place)
    return found


def _from_link_config(name: str, settings: Settings) -> Draft:
    draft = Draft(v1.Link(name=name))
    ignored = link_settings.apply(draft, settings, {})
    draft.notes.append(
        "The file does not have the name of the link, its mirror topics, or what `link create` got as options. Add them."
    )
    draft.note_unused(ignored)
    return draft


def _checked(draft: Draft, earlier: list[Draft]) -> Draft:
    """Return a draft with a name that its engine does not have yet, if that engine would accept the link."""
    neighbours = [other.link for other in earlier if other.target == draft.target]
    link, name, number = draft.link, draft.link.name, 1
    while any(other.name == link.name for other in neighbours):
        number += 1
        link.name = f"{name}-{number}"
    if link.topic_prefix and any(other.topic_prefix == link.topic_prefix for other in neighbours):
        draft.notes.append(
            "Another link of this engine has the same topic_prefix. Merge the two, or change one prefix."
        )
    # The connection is incomplete without its variables. `link_settings` has checked it.
    probe = v1.Link()
    probe.CopyFrom(link)
    probe.remote_cluster.CopyFrom(v1.RemoteCluster(bootstrap_servers=["source:9092"]))
    try:
        check_link(link_spec(probe), Limits())
    except InvalidArgumentError as error:
        raise ConvertError(f"{error.field.removeprefix('link.')}: {error}") from error
    return draft
