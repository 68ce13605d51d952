"""The section `local_cluster` of the engine's settings, from the properties file of a Kafka client."""

from pathlib import Path
from typing import Any

from google.protobuf.json_format import MessageToDict

from clusterlink_engine.configs import client, files, link_properties
from clusterlink_proto import v1


def section_in(path: Path) -> tuple[dict[str, Any], list[str]]:
    """Return the values of the section, and warnings about the file.

    Raises:
        ConfigError: The file cannot be used.
    """
    given, link = files.read(path), v1.Link()
    with given.located():
        translation = client.translate(given)
        wanted = files.with_contents(translation, given)
        connection = {name: value for name, value in wanted.items() if link_properties.is_of_connection(name)}
        link_properties.put(link, connection)
    translation.ignored += wanted.keys() - connection.keys()
    values = MessageToDict(link.remote_cluster, preserving_proto_field_name=True)
    return {name: value for name, value in values.items() if value}, translation.notes()
