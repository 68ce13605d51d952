"""A placeholder in any setting becomes a variable, or a message names the setting. The cases are generated."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import yaml

from clusterlink_engine.configs import client, link_properties, names
from clusterlink_engine.convert import files, flow, hcl, placeholders, terraform
from clusterlink_engine.convert.draft import ConvertError, Setting
from clusterlink_proto.link.table import FIELDS

_SAMPLES = Path(__file__).parents[3] / "support" / "conversions"
_MARK = "UNKNOWN"
_PLACEHOLDER = "${env:UNKNOWN}"
_FORMS = (
    *(_PLACEHOLDER, "${file:/a,b:UNKNOWN}", "${UNKNOWN}", "${UNKNOWN:-a|b}", "${UNKNOWN:-${B}}", "$UNKNOWN"),
    *("$(UNKNOWN)", "{{ .Values.UNKNOWN | quote }}", "<%= UNKNOWN %>", "<UNKNOWN>", "%UNKNOWN%", "#{UNKNOWN}"),
)
_FLOW = "clusters=a,b\na.bootstrap.servers=a.example:9092\na->b.enabled=true\n"
# With this policy and a list of names, every feature of a flow is in use.
_FULL_FLOW = (
    f"{_FLOW}topics=orders\nreplication.policy.class=IdentityReplicationPolicy\nsync.group.offsets.enabled=true\n"
)
_LOGINS = (
    "security.protocol=PLAINTEXT\n",
    "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n",
    "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n",
    "security.protocol=SASL_SSL\nsasl.mechanism=AWS_MSK_IAM\n",
    "security.protocol=SASL_SSL\nsasl.mechanism=GSSAPI\n",
)
_OF_LINKS = sorted({*client._TAKEN, *client._JUDGED, *names.SYNONYMS, *names.WITHOUT_EFFECT})


class Result(NamedTuple):
    """What `convert` has printed: in three parts, and as a whole."""

    code: str
    descriptions: str
    messages: str
    text: str = ""


def _convert(text: str) -> Result:
    try:
        found = files.convert({"file": text.encode()})
    except ConvertError as error:
        return Result("", "", str(error))
    lines = terraform.render(found.drafts).splitlines() if found.drafts and not found.refusals else []
    descriptions = [line for line in lines if line.startswith("  description")]
    comments = [line for line in lines if line.startswith("# The engine")]
    code = "\n".join(line for line in lines if line not in descriptions and not line.startswith("#"))
    notes = [note for draft in found.drafts for note in draft.notes]
    return Result(code, "\n".join(descriptions), "\n".join([*found.refusals, *notes, *comments]), "\n".join(lines))


def _keys_of_flows() -> list[str]:
    """Return each key that the conversion of a flow asks for, so that a new one is tested without a change here."""
    asked = set()

    class Recorder(dict[str, Setting]):
        def __contains__(self, key: object) -> bool:
            asked.add(str(key))
            return super().__contains__(key)

    given = dict(line.split("=") for line in _FULL_FLOW.splitlines())
    settings = Recorder({key: Setting(text, key, "file") for key, text in given.items()})
    flow.convert(flow.Flow("a", "b", settings, settings))
    assert {"topics.blacklist", "sync.topic.acls.interval.seconds", "refresh.groups.enabled"} <= asked
    return sorted(asked)


def _check(base: str, key: str, form: str = _PLACEHOLDER, *, secret: str = "") -> None:
    """Add a setting with a placeholder to a file, and assert the rule. `secret` is the attribute of a secret."""
    before, after = _convert(base), _convert(f"{base}{key}={form}\n")
    assert before.code
    assert _MARK not in after.code, key
    if not after.code:
        assert key in after.messages
        assert "placeholder" in after.messages or "Remove it" in after.messages, after.messages
    elif _MARK in after.descriptions:
        variable, *_ = re.findall(rf'variable "(\w+)" {{\n  description.*{_MARK}', after.text)
        assert f"var.{variable}" in after.code, key
        assert after.code != before.code or "bootstrap" in key, key
    elif secret and re.search(rf"{secret}_wo += var\.", after.code):
        assert _MARK not in after.messages, key
    else:
        assert key in after.messages, key
        assert after.code == before.code, key


def _secret_of(key: str) -> str:
    name = names.SYNONYMS.get(key, key)
    if name == "sasl.jaas.config":
        return "(password|client_secret|keytab)"
    if name == "sasl.kerberos.keytab":
        return "keytab"
    found = [field.name for field in FIELDS.values() if field.kafka_name == name and name in link_properties.SECRETS]
    return "".join(found)


@pytest.mark.parametrize("login", _LOGINS, ids=lambda text: text.split("=")[-1].strip())
def test_each_setting_of_a_link_file(login: str) -> None:
    for key in _OF_LINKS:
        if key != "ssl.key.location":  # It is an error without the certificate, whatever its value is.
            _check(f"bootstrap.servers=a.example:9092\n{login}", key, secret=_secret_of(key))


@pytest.mark.parametrize("base", [_FLOW, _FULL_FLOW], ids=["default", "full"])
def test_each_setting_of_a_flow(base: str) -> None:
    for key in _keys_of_flows():
        _check(base, f"a->b.{key}")
    for key in ("clusters", "a.bootstrap.servers", "b.bootstrap.servers", "a.security.protocol", "tasks.max"):
        _check(base, key)


@pytest.mark.parametrize("form", _FORMS)
def test_each_form_of_a_placeholder(form: str) -> None:
    for key in ("topics", "groups.exclude", "sync.group.offsets.enabled", "sync.topic.acls.interval.seconds"):
        _check(_FULL_FLOW, key, form)
        assert _MARK in _convert(f"{_FULL_FLOW}{key}={form}").descriptions


def _leaves(holder: Any) -> Iterator[tuple[Any, Any]]:
    for key in list(holder) if isinstance(holder, dict) else range(len(holder)):
        yield from _leaves(holder[key]) if isinstance(holder[key], dict | list) else [(holder, key)]


@pytest.mark.parametrize("name", ["strimzi.yaml", "cluster-link.yaml", "connectors.json", "state.json"])
def test_each_value_of_a_document(name: str) -> None:
    documents = list(yaml.safe_load_all((_SAMPLES / name).read_text()))
    document = documents if len(documents) > 1 else documents[0]
    before = _convert(json.dumps(document))
    for holder, key in _leaves(document):
        value, holder[key] = holder[key], _PLACEHOLDER
        after = _convert(json.dumps(document))
        holder[key] = value
        assert _MARK not in after.code, key
        is_named = after.messages != before.messages and (key in after.messages or _MARK in after.messages)
        # A value that has no effect, such as a secret or the name of a resource, needs no message.
        assert _MARK in after.descriptions or is_named or after.code == before.code or not after.code, key
        assert after.code or is_named or "no cluster with the alias" in after.messages, (key, after.messages)


def test_a_switch_and_an_interval_keep_their_meaning() -> None:
    code = _convert(f"{_FULL_FLOW}sync.topic.acls.enabled=${{A}}\nsync.topic.acls.interval.seconds=${{B}}").code
    assert 'variable "a_to_b_acl_sync_enable" {\n  type        = bool' in code
    assert re.search(r"enable += var\.a_to_b_acl_sync_enable\n", code)
    assert "interval_ms = var.a_to_b_acl_sync_interval * 1000" in code


def test_acls_are_not_copied_for_topics_that_a_placeholder_may_exclude() -> None:
    assert "acl_sync" not in _convert(f"{_FULL_FLOW}topics.exclude={_PLACEHOLDER}").code


@pytest.mark.parametrize("key", ["sasl.password", "ssl.key.password", "sasl.jaas.config", "security.protocol"])
def test_the_default_in_a_placeholder_is_not_shown_for_a_secret_or_in_an_error(key: str) -> None:
    assert "hunter2" not in "".join(_convert(f"{_LOGINS[1]}{key}=${{A:-hunter2}}"))


@pytest.mark.parametrize("text", ["$ConnectionString", "(?<a>x)\\k<a>", "(?P<a>x)", "a{1}$|b", "%C3%A9", "a->b"])
def test_ordinary_values_are_no_placeholders(text: str) -> None:
    assert placeholders.find(text) == []


def test_a_dollar_sign_does_not_escape_the_variable_after_it() -> None:
    assert hcl.template(["a$", hcl.Expression("var.b"), "${c}"]).code == '"a\\u0024${var.b}$${c}"'
