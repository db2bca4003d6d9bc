"""The installed libsynod and synod.h: soname, symbols, signatures, constants and struct layouts."""
import re
from collections.abc import Iterator
from pathlib import Path

from pycparser import CParser, c_ast, c_generator

from .build import Build, output_of

# The header is parsed without the system's headers. Only the names of these types matter to the parser.
STANDARD_TYPES = ["bool", "size_t", *(f"{sign}int{bits}_t" for sign in ("", "u") for bits in (8, 16, 32, 64))]


def walk(node: c_ast.Node) -> Iterator[c_ast.Node]:
    yield node
    for child in node:
        yield from walk(child)


def type_of(declaration: c_ast.Node) -> str:
    """Without the names of the declaration and its parameters, which callers do not depend on."""
    for node in walk(declaration.type):
        if isinstance(node, c_ast.TypeDecl):
            node.declname = None
    return c_generator.CGenerator().visit(c_ast.Typename(None, [], None, declaration.type))


def print_statements(tree: c_ast.Node) -> Iterator[str]:
    """C statements that print a fact each, so that the compiler supplies sizes, offsets and values."""
    for node in list(walk(tree)):
        if isinstance(node, c_ast.Enum) and node.values:
            for value in node.values.enumerators:
                yield f'printf("enum {node.name}: {value.name} = %d\\n", {value.name});'
        elif isinstance(node, (c_ast.Struct, c_ast.Union)) and node.decls and node.name:
            name = f"{type(node).__name__.lower()} {node.name}"
            yield f'printf("{name}: size %zu, alignment %zu\\n", sizeof({name}), _Alignof({name}));'
            for field in node.decls:
                yield f'printf("{name}: {field.name} at offset %zu, {type_of(field)}\\n", offsetof({name}, {field.name}));'


def header_facts(build: Build, header: Path) -> set[str]:
    text = re.sub(r"(?m)^#(include|pragma).*", "", header.read_text())
    tree = CParser().parse("".join(f"typedef int {name};" for name in STANDARD_TYPES) + output_of("cc", "-E", "-P", "-", stdin=text))
    program = build.new_directory("layout") / "layout"
    source = f'#include "{header}"\n#include <stdio.h>\nint main(void) {{ {" ".join(print_statements(tree))} }}'
    output_of("cc", "-x", "c", "-o", program, "-", stdin=source)
    facts = set(output_of(program).splitlines())
    for node in tree.ext:
        if getattr(node, "name", None) not in (None, *STANDARD_TYPES):
            facts.add(f"{'typedef' if isinstance(node, c_ast.Typedef) else 'declaration'} {node.name}: {type_of(node)}")
    return facts | {f"macro {macro.strip()}" for macro in re.findall(r"#define (SYNOD_.*)", output_of("cc", "-E", "-dM", header))}


def collect(build: Build, _recorded: set[str]) -> set[str]:
    shared, static = next(build.prefix.rglob("libsynod.so")), next(build.prefix.rglob("libsynod.a"))
    facts = {f"soname {name}" for name in re.findall(r"SONAME +(\S+)", output_of("objdump", "-p", shared))}
    for library, table in ((shared, "--dynamic"), (static, "--extern-only")):
        symbols = output_of("nm", table, "--defined-only", library)
        facts |= {f"symbol {library.name}: {name}" for name in re.findall(r" (synod_\w+)", symbols)}
    return facts | header_facts(build, build.prefix / "include/synod.h")
