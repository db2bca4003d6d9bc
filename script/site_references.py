"""Generates the site's references as Markdown: the commands from their help, and Synod's RPCs from proto/."""
import posixpath
import re
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import manual
from google.protobuf import descriptor_pb2

COMMANDS = "doc/commands/README.md"
RPCS = "doc/rpc/README.md"


def inline(text: str) -> str:
    """Plain text as one line of Markdown. Code spans stay, and flags become code spans."""
    parts = re.split(r"(`[^`]+`|(?<![\w-])--[a-z][a-z0-9-]*)", " ".join(text.split()))
    return "".join(f"`{part.strip('`')}`" if index % 2 else re.sub(r"[][\\*_<>&#`~]", r"\\\g<0>", part)
                   for index, part in enumerate(parts))


def fenced(text: str) -> str:
    return f"```\n{text.rstrip()}\n```\n\n"


def table(header: list[str], rows: list[list[str]]) -> str:
    """Omits the columns that are empty in every row."""
    used = [index for index in range(len(header)) if any(row[index] for row in rows)]
    lines = ["| " + " | ".join(row[index].replace("|", r"\|") for index in used) + " |\n" for row in [header, ["---"] * len(header), *rows]]
    return "".join(lines) + "\n" if rows else ""


def definitions(entries: list[tuple[str, str]]) -> str:
    return "<dl>\n" + "".join(f"<dt>\n\n{term}\n\n</dt><dd>\n\n{text}\n\n</dd>\n" for term, text in entries) + "</dl>\n\n"


def paragraph(text: str) -> str:
    """Two aligned columns become a list of definitions. Any other alignment keeps its layout."""
    if not re.search(r"(?m)^ |\S  ", text):
        return inline(text) + "\n\n"
    entry = r"  (\S+(?: \S+)*)  +(\S+(?: \S+)*\n(?:   +\S+(?: \S+)*\n)*)"
    if listed := re.fullmatch(rf"((?:\S+(?: \S+)*\n)*)((?:{entry})+)", text + "\n"):
        return inline(listed[1]) + "\n\n" + definitions([(f"`{term}`", inline(said)) for term, said in re.findall(entry, listed[2])])
    return fenced(text)


def description(text: str) -> str:
    return "".join(paragraph(block.rstrip()) for block in re.split(r"\n\n|\n(?=Exit codes:)", text) if block.strip())


def flag_entry(flag: dict[str, Any]) -> tuple[str, str]:
    usage = f"--{flag['name']} {flag['value']}".strip()
    notes = {"One of": flag["choices"], "Default": [flag["default"]], "Variable": [flag["variable"]]}
    text = inline(flag["help"][:1].upper() + flag["help"][1:] if re.match(r"(?!etcd)[a-z]+ ", flag["help"]) else flag["help"]) + "."
    text += "".join(f" {label}: {', '.join(f'`{value}`' for value in values)}." for label, values in notes.items() if any(values))
    return f"`{usage}`", text


def command_section(name: str, command: dict[str, Any], level: str) -> str:
    arguments = " ".join(command["arguments"].split())
    forms = re.split(r" \| (?![^[]*\])", arguments)
    prefix = f"synod {name}{' [flags]' if command['flags'] else ''}"
    text = f"{level} synod {name}\n\n{inline(command['summary'][0].upper() + command['summary'][1:])}.\n\n"
    text += fenced("\n".join(f"{prefix} {form}" for form in forms)) + description(command["description"])
    if command["examples"]:
        text += f"{level}# Examples\n\n" + fenced(re.sub(r"(?m)^  ", "", command["examples"]))
    groups: dict[str, list[tuple[str, str]]] = {}
    group = "Flags"
    for flag in command["flags"]:
        group = flag["group"] or group
        groups.setdefault(group, []).append(flag_entry(flag))
    return text + "".join(f"{level}# {inline(group)}\n\n{definitions(entries)}" for group, entries in groups.items())


def command_pages(program: str) -> dict[str, str]:
    """One page for each command. A subcommand that has its own help is a section of that page."""
    commands = manual.read_commands(program)
    pages: dict[str, str] = {}
    for name, command in commands.items():
        path = f"doc/commands/{name.split()[0]}.md"
        pages[path] = pages.get(path, "") + command_section(name, command, "##" if " " in name else "#")
    listed = re.findall(r"(?m)^(\S.*):\n((?:  (?!synod )[a-z].*\n)+)", manual.output(program, "help"))
    groups = {title: re.findall(r"(?m)^  (\S+)", lines) for title, lines in listed}
    groups["Learn and verify"] = [name for name in manual.tops(commands) if not any(name in names for names in groups.values())]
    index = (f"# All commands\n\nThe help of {manual.output(program, 'version').strip()}, which `synod help COMMAND` also prints. "
             "See [Command line](../cli.md) for failover, variables and exit codes.\n\n")
    for title, names in groups.items():
        index += f"## {title}\n\n" + table(["Command", "Purpose"], [
            [f"[`{name}`]({name}.md)", inline(commands[name]["summary"]) + "<br>"
             + " ".join(f"`{verb}`" for verb in commands[name]["verbs"] if name != "help")] for name in names])
    return {COMMANDS: index, **dict(sorted(pages.items()))}


def types_in(messages: Any, enums: Any, scope: str = "", at: tuple[int, ...] = ()) -> Iterator[tuple[str, tuple[int, ...], Any]]:
    """Yields the name, source path and descriptor of each message and enum. A path holds field numbers of descriptor.proto."""
    for index, message in enumerate(messages):
        path = (*at, 3 if at else 4, index)
        yield scope + message.name, path, message
        yield from types_in(message.nested_type, message.enum_type, f"{scope}{message.name}.", path)
    for index, enum in enumerate(enums):
        yield scope + enum.name, (*at, 4 if at else 5, index), enum


def page_of(file: Any) -> str:
    return f"doc/rpc/{Path(file.name).stem}.md"


def comment(place: Any) -> str:
    text = inline(" ".join([*place.leading_detached_comments, place.leading_comments, place.trailing_comments]))
    return re.sub(r"\bdoc/[a-z/-]+\.md", r"[\g<0>](../../\g<0>)", text)


def rpc_page(file: Any, links: dict[str, str]) -> str:
    comments = {tuple(place.path): comment(place) for place in file.source_code_info.location}

    def field_type(field: Any) -> str:
        scalar = field.Type.Name(field.type).removeprefix("TYPE_").lower()
        label = "repeated " if field.label == field.LABEL_REPEATED else "optional " if field.proto3_optional else ""
        return label + links.get(field.type_name, scalar)

    def choice(message: Any, field: Any) -> str:
        exclusive = field.HasField("oneof_index") and not field.proto3_optional
        return f" Part of the oneof `{message.oneof_decl[field.oneof_index].name}`." if exclusive else ""

    text = f"# {', '.join(f'{file.package}.{service.name}' for service in file.service) or file.name}\n\n"
    text += f"{comments.get((12,), '')}\n\nDefined in [{file.name}](../../proto/{file.name}).\n\n"
    for index, service in enumerate(file.service):
        text += f"## Methods of {service.name}\n\n{comments[6, index]}\n\n" + definitions([
            (f"`{method.name}`", (f"{'stream ' * method.client_streaming}{links[method.input_type]} → "
                                  f"{'stream ' * method.server_streaming}{links[method.output_type]}\n\n{comments[6, index, 2, number]}"))
            for number, method in enumerate(service.method)])
    text += "## Messages\n\n"
    for name, path, kind in types_in(file.message_type, file.enum_type):
        text += f"### {name}\n\n{comments[path]}\n\n"
        if isinstance(kind, descriptor_pb2.EnumDescriptorProto):
            text += table(["Value", "No.", "Description"], [
                [f"`{value.name}`", str(value.number), comments[(*path, 2, index)]] for index, value in enumerate(kind.value)])
        else:
            text += table(["Field", "No.", "Type and description"], [
                [f"`{field.name}`", str(field.number), f"*{field_type(field)}*<br>" + comments[(*path, 2, index)] + choice(kind, field)]
                for index, field in enumerate(kind.field)]) or "No fields.\n\n"
    return text


def rpc_pages(folder: Path) -> dict[str, str]:
    """One page for each synod*.proto. A type of etcd links to its definition."""
    names = sorted(path.name for path in folder.glob("synod*.proto"))
    with tempfile.NamedTemporaryFile() as output:
        subprocess.run(["protoc", "--include_imports", "--include_source_info", "-o", output.name, *names], cwd=folder, check=True)
        files = descriptor_pb2.FileDescriptorSet.FromString(output.read()).file
    links = {f".{file.package}.{name}": (f"[{name}]({posixpath.basename(page_of(file))}#{name.replace('.', '').lower()})"
                                         if file.name in names else f"[{file.package}.<wbr>{name}](../../proto/{file.name})")
             for file in files for name, _, _ in types_in(file.message_type, file.enum_type)}
    own = [file for file in files if file.name in names]
    index = ("# All gRPC services\n\nMembers serve these on their client URLs, beside [etcd's API](../compatibility/etcd.md). "
             "The package installs the [.proto files](../../proto) in `/usr/share/doc/synod/proto`. To compile them for Python:\n\n"
             + fenced("protoc -I /usr/share/doc/synod/proto --python_out=. /usr/share/doc/synod/proto/*.proto"))
    index += table(["Service", "Methods"], [
        [f"[`{file.package}.{service.name}`]({posixpath.basename(page_of(file))}#methods-of-{service.name.lower()})",
         ", ".join(method.name for method in service.method)] for file in own for service in file.service])
    return {RPCS: index, **{page_of(file): rpc_page(file, links) for file in own}}
