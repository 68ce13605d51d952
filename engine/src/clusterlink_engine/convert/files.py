"""Recognize files by their content, and convert them together."""

import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import PurePath
from typing import Any

from google.protobuf import json_format

from clusterlink_engine.api.convert import link_spec
from clusterlink_engine.base.errors import InvalidArgumentError
from clusterlink_engine.configs import java_properties, link_properties, names, text
from clusterlink_engine.configs.json_keys import repeated_keys
from clusterlink_engine.convert import (
    confluent_files,
    confluent_kubernetes,
    confluent_state,
    connectors,
    dedicated,
    flow,
    link_settings,
    placeholders,
    retention,
    strimzi,
    tree,
)
from clusterlink_engine.convert.draft import ConvertError, Draft, Setting, Settings, link_name
from clusterlink_engine.model.specs import check_link
from clusterlink_engine.settings import Limits
from clusterlink_proto import stray_secrets, v1

# With a comment or a Markdown fence before it, so that the error names that line.
_JSON = re.compile(r"\s*(?:(?://|```).*\n\s*)*+(\{\s*[\"}]|\[\s*[{\]])")
_YAML = re.compile(r"^[ \t]*(apiVersion|kind)[ \t]*:", re.MULTILINE)
# After a broken line, a part of a secret is taken for a key. So only keys that look like settings are shown.
_SHOWN_KEY = re.compile(r"([\w>-]{1,100}\.){1,12}[a-z][a-z0-9-]{0,40}|clusters|topics|groups|transforms|enabled")
# A key of a properties file ends at a colon or a space, so it may have only the beginning of a placeholder.
_TEMPLATE_IN_KEY = re.compile(r"\$\{|\{[{%]|<%")
# A ConfigMap also has scripts and the files of other programs, which need not be valid for any reader here.
_KNOWN_IN_CONFIG_MAP = re.compile(
    r"Mirror(Source|Checkpoint)|KafkaMirrorMaker2|kind\W+ClusterLink|\"(group|topic|acl)Filters\""
    r"|^[ \t]*(clusters[ \t]*=|[\w.-]+->[\w.-]+\.enabled\b"
    r"|(consumer\.offset|acl\.sync|auto\.create\.mirror|cluster\.link|topic\.config\.sync|link\.mode|mirror\.start)\b)",
    re.MULTILINE,
)
_CLIENT_FILE = re.compile(r"^[ \t]*bootstrap\.servers[ \t]*=", re.MULTILINE)
_KINDS = (
    "name an mm2.properties, a MirrorSourceConnector, a KafkaMirrorMaker2, a link.config with its filters, a ClusterLink, "
    "a ConfigMap with one of them, or a Terraform state as JSON (`terraform show -json`)"
)


@dataclass
class Conversion:
    """Links that were converted, and why the others were not."""

    drafts: list[Draft] = field(default_factory=list)
    refusals: list[str] = field(default_factory=list)
    skipped: list[str] = field(default_factory=list)
    """Kinds of resources, and files in ConfigMaps, that describe no link."""
    warnings: list[str] = field(default_factory=list)


def convert(files: Mapping[str, bytes] | Iterable[tuple[str, bytes]]) -> Conversion:
    """Convert the content of files, given by name. Several links can share a file with filters, so a name may be repeated.

    Raises:
        ConvertError: A file is not of a known kind, is invalid, or describes no link.
        ConfigError: A file is not text.
    """
    found = _Found()
    for name, data in files.items() if isinstance(files, Mapping) else files:
        found.read(name, data)
    found.join()
    result = Conversion(skipped=list(dict.fromkeys(found.skipped)), warnings=found.warnings)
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
        self.link_files: list[confluent_files.LinkFile | confluent_files.Filters] = []
        self.cluster_links: list[tree.Node] = []  # So are the halves of a link.
        self.skipped: list[str] = []
        self.warnings: list[str] = []

    def read(self, file: str, data: bytes) -> None:
        """Add what a file describes."""
        if not self._read(file, data, ""):
            raise ConvertError(f"{file}: there is nothing to convert in this file; {_KINDS}")

    def join(self) -> None:
        """Add what several files describe together."""
        confluent_files.join(self.link_files)
        self._add_flows(connectors.flows(self.connectors))
        for link in confluent_kubernetes.links(self.cluster_links):
            self.links.append((f"The link {link.name}", partial(confluent_kubernetes.convert, link)))

    def _read(self, file: str, data: bytes, config_map: str) -> bool:
        """Add what a file describes, and return whether there was something."""
        content = text.of_properties(data, file)
        before = self._count()
        if _JSON.match(content):
            self.warnings += filter(None, [repeated_keys(content, file)])
            self._read_document(tree.from_json(content, file), config_map)
        elif _YAML.search(content):
            for document in tree.from_yaml(content, file):
                self._read_document(document, config_map)
        else:
            self._read_properties(file, _settings(java_properties.parse(data, file)), config_map)
        return self._count() > before

    def _count(self) -> int:
        return len(self.links) + len(self.connectors) + len(self.link_files) + len(self.cluster_links)

    def _add_flows(self, flows: Iterable[flow.Flow]) -> None:
        self.links += [(f"The flow {found.source}->{found.target}", partial(flow.convert, found)) for found in flows]

    def _read_properties(self, file: str, settings: Settings, config_map: str) -> None:
        self.warnings += filter(None, (repeated_keys(each.text, each.place) for each in settings.values()))
        has_flows = any("->" in key for key in settings)
        is_link = any(key in link_properties.NAMES or link_settings.is_connection(key) for key in settings)
        if has_flows or is_link or "clusters" in settings or connectors.CLASS in settings:
            _refuse_templates(settings)
        if connectors.CLASS in settings and not has_flows:
            self._add_connector(settings)
        elif "clusters" in settings:
            self._add_flows(dedicated.flows(settings))
        elif has_flows:
            raise ConvertError(f"{file}: the aliases of the clusters are missing; add clusters = SOURCE, TARGET")
        elif is_link:
            link = confluent_files.LinkFile(link_name(PurePath(file).stem), settings, config_map)
            self.link_files.append(link)
            self.links.append((f"The link {link.name}", partial(confluent_files.convert, link)))

    def _read_config_map(self, resource: tree.Node) -> None:
        name = f"{resource.file}:{resource['metadata']['name'].raw() or 'ConfigMap'}"
        # Spaces at the end of a file can be a part of it, so `raw` does not fit.
        texts = {key: node.value for key, node in resource["data"].fields().items() if isinstance(node.value, str)}
        texts = {key: content for key, content in texts.items() if not key.endswith(".sh") and content[:2] != "#!"}
        links, read = (len(self.links), len(self.connectors), len(self.cluster_links)), set()
        # The file of any client looks like a link file, so it is only taken for one if the ConfigMap has no link.
        for sign in (_KNOWN_IN_CONFIG_MAP, _CLIENT_FILE):
            for key, content in texts.items():
                is_new = key not in read and sign.search(content)
                if is_new and self._read(f"{name}/{key}", content.encode(errors="replace"), name):
                    read.add(key)
            if links != (len(self.links), len(self.connectors), len(self.cluster_links)):
                break
        self.skipped += [f"{name}/{key}" for key in resource["data"].fields() if key not in read]

    def _read_document(self, document: tree.Node, config_map: str) -> None:
        for node in _objects(document):
            kind = node["kind"].text()
            if kind == "KafkaMirrorMaker2":
                self._add_flows(strimzi.flows(node))
            elif kind == "KafkaConnector":
                spec = node["spec"]
                self._read_connector(spec["config"], spec["class"])
            elif kind == "ClusterLink":
                self.cluster_links.append(node)
            elif kind == "ConfigMap" and not config_map:
                self._read_config_map(node)
            elif kind:
                self.skipped.append(f"{node.file}:{kind}")
            elif filters := confluent_files.filters(node, config_map):
                self.link_files += filters
            elif confluent_state.is_state(node):
                links = confluent_state.links(node)
                self.links += [(f"The link {link.name}", partial(confluent_state.convert, link)) for link in links]
            elif node[connectors.CLASS]:
                self._read_connector(node, node[connectors.CLASS])
            elif isinstance(node["config"].value, dict):
                self._read_connector(node["config"], node["config"][connectors.CLASS])

    def _read_connector(self, config: tree.Node, kind: tree.Node) -> None:
        # Other connectors are not read, because they may have a password in any value.
        named = {connectors.CLASS: kind.setting()}
        if connectors.is_mirror_maker(named):
            self.connectors.append(named | config.settings())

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
    known = (*link_properties.NAMES, *names.WITHOUT_EFFECT)
    doubtful = {key for key in stray_secrets.doubtful_names(properties) if not key.endswith(known)}
    for key, value in properties.items():
        place = properties.where(key)
        is_shown = value and ((_SHOWN_KEY.fullmatch(key) and key not in doubtful) or key in names.WITHOUT_EFFECT)
        found[key] = Setting(value.strip(), key if is_shown else f"line {place.rpartition(':')[2]}", place)
        if stray_secrets.is_stray(key, value):
            raise found[key].error(stray_secrets.PROBLEM)
    return found


def _refuse_templates(settings: Settings) -> None:
    """Raise ConvertError for a placeholder in a key, or a condition of a template. Either hides which settings apply."""
    for key, setting in settings.items():
        if _TEMPLATE_IN_KEY.search(key) or placeholders.find(key):
            raise ConvertError(
                f"{setting.place}: a placeholder outside of a value cannot become a variable; render the template first"
            )


def _checked(draft: Draft, earlier: list[Draft]) -> Draft:
    """Return a draft with a name that its engine does not have yet, if that engine would accept the link."""
    neighbours = [other.link for other in earlier if other.target == draft.target]
    link, name, number = draft.link, draft.link.name, 1
    retention.keep_purpose(draft)
    while any(other.name == link.name for other in neighbours):
        number += 1
        link.name = f"{name}-{number}"
    if link.topic_prefix and any(other.topic_prefix == link.topic_prefix for other in neighbours):
        draft.notes.append(
            "Another link of this engine has the same topic_prefix. Merge the two, or change one prefix."
        )
    try:
        check_link(link_spec(_probe(draft)), Limits())
    except InvalidArgumentError as error:
        raise ConvertError(f"{error.field.removeprefix('link.')}: {error}") from error
    return draft


def _probe(draft: Draft) -> v1.Link:
    """Return the link of a draft without what depends on variables, because Terraform checks that later."""
    link, probe = draft.link, v1.Link()
    json_format.ParseDict(_filled(json_format.MessageToDict(link)), probe)
    # The connection is incomplete without its variables. `link_settings` has checked it.
    probe.remote_cluster.CopyFrom(v1.RemoteCluster(bootstrap_servers=["source:9092"]))
    if link.connection_mode == "INBOUND":
        probe.ClearField("connection_mode")
    for side in ("remote", "local") if link.HasField("schema_sync") else ():
        registry = getattr(probe.schema_sync, side)
        registry.CopyFrom(v1.SchemaRegistry(url=f"https://{side}", context=registry.context))
    if placeholders.find(link.mirror_start_offset):
        probe.ClearField("mirror_start_offset")
    for key, value in link.config.items():
        if placeholders.find(value):
            del probe.config[key]
    return probe


def _filled(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _filled(part) for key, part in value.items()}
    if isinstance(value, list):
        return [_filled(item) for item in value]
    return placeholders.filled(value) if isinstance(value, str) else value
