"""A client of Kafka REST v3."""

import json
from base64 import b64encode
from collections.abc import Mapping
from typing import Any

from tests.support.web import Response, ask

PROVIDER = "Terraform/1.15.5 terraform-provider-confluent/2.83.0"


def basic(key: str, secret: str) -> str:
    return f"Basic {b64encode(f'{key}:{secret}'.encode()).decode()}"


def configs(values: Mapping[str, object]) -> list[dict[str, object]]:
    return [{"name": name, "value": value} for name, value in values.items()]


def jaas(user: str, password: str) -> str:
    return f'org.apache.kafka.common.security.plain.PlainLoginModule required username="{user}" password="{password}";'


class Rest:
    """Sends requests about one cluster. Names of headers are written with underscores."""

    def __init__(self, address: str, cluster_id: str, **headers: str) -> None:
        self._address = address
        self._cluster = f"/kafka/v3/clusters/{cluster_id}"
        self._headers = headers

    def __call__(self, route: str, body: Any = None, **headers: str) -> Response:
        """Send a request such as `GET /links`. The path is below that of the cluster, unless it begins with /kafka."""
        method, _, path = route.partition(" ")
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        given = {**({"Content_Type": "application/json"} if data else {}), **self._headers, **headers}
        path = path if path.startswith("/kafka") else self._cluster + path
        return ask(self._address, method, path, headers=given, body=data)

    def ok(self, route: str, body: Any = None, status: int = 200, **headers: str) -> Any:
        """Send a request that must have this status, and return the content of the response."""
        response = self(route, body, **headers)
        assert response.status == status, response.text
        return response.json if response.body else None

    def set_properties(self, link: str) -> dict[str, str | None]:
        """Return the properties of a link that Confluent's provider takes for set."""
        entries = self.ok(f"GET /links/{link}/configs")["data"]
        return {one["name"]: one["value"] for one in entries if one["source"] == "DYNAMIC_CLUSTER_LINK_CONFIG"}
