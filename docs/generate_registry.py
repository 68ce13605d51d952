"""Write the pages that registries show from the provider's schemas: docs/index.md, and a folder for each kind of object.

The examples are in the folders of the same names in examples/, and tests validate them with Terraform. A registry reads
only these pages, and ignores the others in docs/.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from clusterlink_provider.framework.cty import Type
from clusterlink_provider.framework.identity import Identity
from clusterlink_provider.framework.schema import Attribute, Nesting, Schema
from clusterlink_provider.resources.provider import ClusterlinkProvider
from generator.markdown import codes

DOCS = Path(__file__).resolve().parent
EXAMPLES = DOCS.parent / "examples"
FOLDERS = ("resources", "data-sources", "list-resources", "actions")

_MORE = "How plan, apply and destroy behave, and how to install the provider: `docs/` in the repository."
_NAMES = {"string": "String", "number": "Number", "bool": "Boolean"}
_NESTED = {Nesting.SINGLE: "Attributes", Nesting.LIST: "Attributes List", Nesting.SET: "Attributes Set"}

# Editors show each description alone, so most of them have these sentences. A page says them once.
_USUAL = re.compile(r" (A change is made in place|Default: none)\.")
_USUALLY = "Unless an attribute says otherwise, it has no default, and a change is made in place."
_SECRETS = (
    "A secret `NAME` is stored in Terraform's state. Its write-only form `NAME_wo` (String) is not, and needs Terraform or "
    "OpenTofu 1.11 and a `NAME_wo_version` (Number). A new value is sent when that version changes. A new link needs one of "
    "the two forms, and an existing link keeps the secret that the engine has."
)

_Path = tuple[str, ...]
_Attributes = Mapping[str, Attribute]


def render() -> dict[str, str]:
    """Return the text of each page, by its path below docs/."""
    provider = ClusterlinkProvider({})
    pages = {"index.md": _index(provider.schema)}
    for name, resource in provider.resources.items():
        pages[f"resources/{_short(name)}.md"] = _resource(name, resource.schema, resource.identity)
    for name, source in provider.data_sources.items():
        pages[f"data-sources/{_short(name)}.md"] = _data_source(name, source.schema, _twin(provider, name))
    for name, searched in provider.list_resources.items():
        pages[f"list-resources/{_short(name)}.md"] = _list_resource(name, searched.schema)
    for name, action in provider.actions.items():
        pages[f"actions/{_short(name)}.md"] = _action(name, action.schema)
    return pages


def _twin(provider: ClusterlinkProvider, name: str) -> tuple[str, _Attributes]:
    """Return the link to the page that explains most attributes of a data source, and the attributes of that page."""
    if name in provider.resources:
        return f"[the resource](../resources/{_short(name)}.md)", provider.resources[name].schema.attributes
    single = name.removesuffix("s")
    if single != name and single in provider.data_sources:
        return f"[`{single}`]({_short(single)}.md)", provider.data_sources[single].schema.attributes
    return "", {}


def _short(name: str) -> str:
    return name.removeprefix("clusterlink_")


def _index(schema: Schema) -> str:
    return _page(
        "clusterlink Provider",
        "clusterlink Provider",
        schema.description,
        [_MORE, "", *_example("provider/provider.tf"), *_schema(schema.attributes)],
    )


def _resource(name: str, schema: Schema, identity: Identity) -> str:
    return _page(
        f"{name} Resource - clusterlink",
        f"{name} (Resource)",
        schema.description,
        [
            *_example(f"resources/{name}/resource.tf"),
            *_schema(schema.attributes, _notes(schema)),
            *_import(name, identity),
        ],
    )


def _notes(schema: Schema) -> list[str]:
    nested = (attribute.nested or {} for _, attribute in _nested(schema.attributes, ()))
    has_secrets = any(attribute.write_only for attributes in nested for attribute in attributes.values())
    return [_USUALLY, "", *([_SECRETS, ""] if has_secrets else [])]


def _data_source(name: str, schema: Schema, twin: tuple[str, _Attributes]) -> str:
    """Return the page of a data source. It only names the attributes that another page explains."""
    link, known = twin
    attributes, listed = dict(schema.attributes), schema.attributes.get(_short(name))
    shown = (listed.nested or {}) if listed else attributes
    same = sorted(key for key, item in shown.items() if key in known and _is_alike(item, known[key]))
    own = {key: item for key, item in shown.items() if key not in same}
    attributes = attributes | {_short(name): replace(listed, nested=own)} if listed else own
    place = f"Each element of `{_short(name)}`" if listed else "The result"
    notes = (
        [f"{place} has these attributes of {link}, without secrets, and those below: {codes(same)}.", ""]
        if same
        else []
    )
    return _page(
        f"{name} Data Source - clusterlink",
        f"{name} (Data Source)",
        schema.description,
        [*_example(f"data-sources/{name}/data-source.tf"), *_schema(attributes, notes)],
    )


def _is_alike(attribute: Attribute, other: Attribute) -> bool:
    """Return whether a read-only attribute shows the value of another one with its name."""
    is_input = attribute.required or attribute.optional
    return not is_input and (attribute.nested is None) == (other.nested is None)


def _list_resource(name: str, schema: Schema) -> str:
    return _page(
        f"{name} List Resource - clusterlink",
        f"{name} (List Resource)",
        schema.description,
        [
            "For `terraform query` (Terraform 1.14 or newer). **At most 100 objects are listed** unless the `list` block sets "
            "`limit`. The attributes belong into its block `config`.",
            "",
            *_example(f"list-resources/{name}/list-resource.tfquery.hcl"),
            *_schema(schema.attributes),
        ],
    )


def _action(name: str, schema: Schema) -> str:
    place = f"actions/{name}"
    invoke = [f"With Terraform 1.14 or newer, run `terraform apply -invoke=action.{name}.example`:", ""]
    trigger = [f"`examples/{place}/trigger.tf` runs it from a resource.", ""]
    return _page(
        f"{name} Action - clusterlink",
        f"{name} (Action)",
        schema.description,
        [
            *("## Example Usage", "", *invoke, *_code("terraform", f"{place}/action.tf"), *trigger),
            *_schema(schema.attributes),
        ],
    )


def _page(title: str, heading: str, description: str, lines: list[str]) -> str:
    summary = re.split(r"(?<=\.) |: ", description)[0].rstrip(".")
    head = [
        "---",
        f'page_title: "{title}"',
        f'description: "{summary}."',
        "---",
        "",
        "<!-- Made by `make docs`. -->",
        "",
    ]
    return "\n".join([*head, f"# {heading}", "", description, "", *lines]).rstrip() + "\n"


def _example(path: str) -> list[str]:
    return ["## Example Usage", "", *_code("terraform", path)]


def _code(language: str, path: str) -> list[str]:
    return [f"```{language}", (EXAMPLES / path).read_text(encoding="utf-8").strip(), "```", ""]


def _import(name: str, identity: Identity) -> list[str]:
    place = f"resources/{name}"
    lines = ["## Import", "", "With a block (Terraform 1.5 or newer):", "", *_code("terraform", f"{place}/import.tf")]
    lines += ["By identity (Terraform 1.12 or newer):", "", *_code("terraform", f"{place}/import-by-identity.tf")]
    for key, attribute in identity.attributes.items():
        need = "Required" if attribute.required else "Optional"
        lines.append(f"- `{key}` (String, {need}) {attribute.description}")
    return [*lines, "", "With a command:", "", *_code("shell", f"{place}/import.sh")]


def _schema(attributes: _Attributes, notes: Sequence[str] = ()) -> list[str]:
    lines = ["## Schema", "", *notes, *_groups(attributes, (), "")]
    first: dict[tuple[str, ...], str] = {}
    for path, attribute in _nested(attributes, ()):
        name, items = ".".join(path), _groups(attribute.nested or {}, path, attribute.description)
        if items:
            earlier = first.setdefault(tuple(items), name)
            lines += [f'<a id="nestedatt--{"--".join(path)}"></a>', f"### Nested Schema for `{name}`", ""]
            lines += items if earlier == name else [f"As `{earlier}`.", ""]
    return lines


def _groups(attributes: _Attributes, path: _Path, above: str) -> list[str]:
    """Return the lists of attributes. They leave out what the description `above` them says for all of them."""
    groups: dict[str, list[str]] = {"Required": [], "Optional": [], "Read-Only": []}
    for name, attribute in attributes.items():
        secret, is_form, _ = name.partition("_wo")
        if not (is_form and secret in attributes):
            group = "Required" if attribute.required else "Optional" if attribute.optional else "Read-Only"
            groups[group].append(_line(attribute, (*path, name), above, has_forms=f"{name}_wo" in attributes))
    lines: list[str] = []
    for title, entries in groups.items():
        if entries:
            lines += [
                f"{title}:" if path else f"### {title}",
                "",
                *sorted(entries, key=lambda line: line.split("`")[1]),
                "",
            ]
    return lines


def _line(attribute: Attribute, path: _Path, above: str, *, has_forms: bool) -> str:
    name = f"`{path[-1]}`"
    kind = _NESTED[attribute.nesting] if attribute.nested is not None else _kind(attribute.cty_type())
    marks = [kind, *(["Sensitive"] if attribute.sensitive else []), *(["Write-only"] if attribute.write_only else [])]
    sentences = re.split(r"(?<=\.) (?=[A-Z])", _USUAL.sub("", attribute.description))
    text = " ".join(sentence for sentence in sentences if sentence not in above)
    if has_forms:
        name, text = f"{name}, `{path[-1]}_wo`, `{path[-1]}_wo_version`", text.partition(", stored in")[0] + "."
    elif attribute.nested:
        name = f"[{name}](#nestedatt--{'--'.join(path)})"
    return f"- {name} ({', '.join(marks)}) {text}"


def _kind(kind: Type) -> str:
    if kind.element is not None:
        return f"{kind.name.capitalize()} of {_kind(kind.element)}"
    return _NAMES[kind.name]


def _nested(attributes: _Attributes, path: _Path) -> Iterator[tuple[_Path, Attribute]]:
    for name, attribute in sorted(attributes.items()):
        if attribute.nested is not None:
            yield (*path, name), attribute
            yield from _nested(attribute.nested, (*path, name))


if __name__ == "__main__":
    for folder in FOLDERS:
        for old in (DOCS / folder).glob("*.md"):
            old.unlink()
    for path, text in render().items():
        (DOCS / path).parent.mkdir(exist_ok=True)
        (DOCS / path).write_text(text, encoding="utf-8")
