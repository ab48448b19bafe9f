"""Write the reference pages of the manual from the code; a step of `python -m scripts.generate`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

from orch.drivers.configs import CONFIGS
from orch.drivers.schema import HARMLESS
from orch.drivers.schema import Field as ConfigField
from orch.model.jobs.state import MEANINGS
from orch.model.spec.intake.superseded import SUCCESSORS
from orch.model.spec.schema import SCHEMA, Field
from orch.model.spec.validate.unsupported import ONLY_CONSUL, REJECTED, REPORTED_ELSEWHERE
from scripts import option_reference
from scripts.docs import cli_reference, python_reference

DOCS = Path(__file__).parents[2] / "docs"
TYPES = {
    "text": "string",
    "texts": "list of strings",
    "any": "free-form block",
    **dict.fromkeys(("int", "int8", "uint", "uint8"), "whole number"),
}


def _is_unsupported(kind: str, field: Field) -> bool:
    return bool(field.unsupported) or f"{kind}.{field.hcl}" in REPORTED_ELSEWHERE


def _outcome(kind: str, field: Field) -> str:
    """What a submission with this unsupported field gets."""
    if (kind, field.json) in SUCCESSORS:
        return "translated"
    if (kind, field.hcl) == ("VaultConfig", "policies"):
        return "error without `role`"
    return "error" if f"{kind}.{field.hcl}" in REJECTED or (field.is_block and not field.unsupported) else "warning"


def _blocks(kind: str, seen: dict[str, None]) -> dict[str, None]:
    """The block types that supported fields lead to, parents first."""
    seen[kind] = None
    for field in SCHEMA[kind].by_hcl.values():
        if field.is_block and field.item not in seen and not _is_unsupported(kind, field) and SCHEMA[field.item].by_hcl:
            _blocks(field.item, seen)
    return seen


def _choices(choices: Sequence[str]) -> str:
    words = ", ".join(f"`{word}`" for word in choices)
    return f" One of {words}." if words else ""


def _field_rows(kind: str) -> Iterator[str]:
    for name, field in SCHEMA[kind].by_hcl.items():
        is_empty = field.is_block and not SCHEMA[field.item].by_hcl
        if _is_unsupported(kind, field) or (is_empty and not SCHEMA[field.item].is_own):
            continue
        item = f"[{field.item}](#{field.item.lower()})" if field.is_block else TYPES.get(field.item, field.item)
        if is_empty:
            item = "empty block"
        shape = {"one": "", "list": "list of ", "map": "map of "}[field.shape]
        yield f"| `{name}` | {shape}{item} | {field.meaning}{_choices(field.choices)} |\n"


def _config_rows(driver: str, fields: Mapping[str, ConfigField], prefix: str = "") -> Iterator[str]:
    for name, field in fields.items():
        gate = field.gate.replace("{driver}", driver)
        note = field.meaning + _choices(field.choices)
        if field.unsupported:
            note = f"Unsupported: {field.unsupported}."
        elif gate not in ("", HARMLESS):
            note += f" Limited by the node option `{gate}`."
        kind = f"{field.kind}, required" if field.required else field.kind
        yield f"| `{prefix}{name}` | {kind} | {note} |\n"
        yield from _config_rows(driver, field.fields, f"{prefix}{name}.")


def _driver_section(driver: str, fields: Mapping[str, ConfigField]) -> str:
    """podman's section only names the keys that it shares with docker."""
    rows = list(_config_rows(driver, fields))
    of_docker = set(_config_rows("docker", CONFIGS["docker"])) if driver == "podman" else set()
    own = "".join(row for row in rows if row not in of_docker)
    section = f"## Driver {driver}\n| Key | Type | Note |\n|---|---|---|\n{own}"
    if same := [row.split("|")[1].strip() for row in rows if row in of_docker]:
        section += f"\nAs for [`docker`](#driver-docker): {', '.join(same)}.\n"
    return section


def job_page() -> str:
    parts = [
        '# Job reference\n\nGenerated from the job schema. A label follows the block\'s name, as in `group "web" {}`.\n'
        'A duration is a string such as `"1h30m"`. [Job files](../jobs.md) is the guide.\n'
    ]
    for kind in _blocks("Job", {}):
        parts.append(f"## {kind}\n| Field | Type | Meaning |\n|---|---|---|\n{''.join(_field_rows(kind))}")
    unsupported = {
        f"{kind}.{name}": f"{_outcome(kind, field)} | {field.unsupported or 'orch has no equivalent.'}"
        for kind, block in SCHEMA.items()
        for name, field in block.by_hcl.items()
        if _is_unsupported(kind, field)
    }
    parts.append(
        "## Unsupported fields\n"
        "A field that would change behaviour is translated, or is an error. The others give a warning. With "
        f'`provider = "nomad"`, so do these fields of a service: {", ".join(f"`{name}`" for name in ONLY_CONSUL)}.\n\n'
        "| Field | Result | Note |\n|---|---|---|\n"
        + "".join(f"| `{name}` | {text} |\n" for name, text in sorted(unsupported.items()))
    )
    for driver, fields in CONFIGS.items():
        parts.append(_driver_section(driver, fields))
    return "\n".join(parts)


def _configuration_page() -> str:
    return option_reference.PAGE.read_text().partition(option_reference.START)[0] + option_reference.reference()


def _status_page() -> str:
    """The page with its table of states regenerated."""
    head = "| State | The job |\n|---|---|\n"
    before, _, table = (DOCS / "reference/status.md").read_text().partition(head)
    rows = "".join(f"| `{state}` | {meaning} |\n" for state, meaning in MEANINGS.items())
    return before + head + rows + table[table.index("\n\n") + 1 :]


PAGES: Mapping[str, Callable[[], str]] = {
    "reference/job.md": job_page,
    "reference/python.md": python_reference.render,
    "reference/cli.md": cli_reference.render,
    "reference/configuration.md": _configuration_page,
    "reference/status.md": _status_page,
}

if __name__ == "__main__":
    for path, render in PAGES.items():
        (DOCS / path).parent.mkdir(exist_ok=True)
        (DOCS / path).write_text(render())
