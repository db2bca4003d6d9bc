"""The fields and types of JSON documents, as facts."""
import json
import re
from collections.abc import Iterator

TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "number", float: "number", type(None): "null"}
DATA_NAME = re.compile(r"[-\d/]")  # a field named by an address, an ID or a path; facts call it *


def fields(value: object, path: str = "") -> Iterator[str]:
    yield f"{path or '.'} {TYPES[type(value)]}"
    if isinstance(value, dict):
        for name, item in value.items():
            yield from fields(item, f"{path}.{'*' if DATA_NAME.match(name) else name}")
    elif isinstance(value, list):
        for item in value:
            yield from fields(item, f"{path}[]")


def facts(subject: str, output: str) -> set[str]:
    """The output is one document, or one per line. Anything else has no facts."""
    try:
        documents = [json.loads(output)]
    except ValueError:
        try:
            documents = [json.loads(line) for line in output.splitlines()]
        except ValueError:
            return set()
    return {f"json {subject}: {field}" for document in documents for field in fields(document)}
