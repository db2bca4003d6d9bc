#!/usr/bin/python3
"""Writes the man pages, and the completions for bash, zsh and fish, from the program's own tables of
options, which `synod COMMAND --help=json` prints. No command is known here by name. The pages of
libsynod are made of its header.

  manual.py PROGRAM FOLDER [EMULATOR...]    FOLDER is laid out as /usr/share is
"""
import json
import os
import re
import shlex
import subprocess
import sys
import time

PATHS = re.compile(r"FILE|DIR|PATH|HISTORY")
EMULATOR = sys.argv[3:]  # the command that runs a cross-compiled PROGRAM


def output(*command):
    return subprocess.run([*EMULATOR, *command], check=True, text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE).stdout


def verbs_of(arguments):
    """["save", "list"] of "save FILE | list [a | b]", also if all of that is in brackets."""
    outer = re.sub(r"(?s)^\[(.*)\]$", r"\1", arguments)
    return list(dict.fromkeys(re.findall(r"(?:^|\|)\s*([a-z][a-z-]*)", re.sub(r"\[[^\]]*\]", "", outer))))


def read_commands(program):
    """{"bench": its table, "bench engines": ...}: a verb is among them if it has a table of its own."""
    names = re.findall(r"(?m)^  (?!synod )([a-z-]+) ", output(program, "help"))
    names += re.findall(r"(?m)^  synod-lab ([a-z-]+) ", output(program + "-lab", "--help"))
    commands = {}
    for name in names:
        if name == "help":
            commands[name] = {"summary": "show help for a command", "arguments": "[COMMAND]", "flags": [],
                              "verbs": sorted(set(names)), "description": "", "examples": ""}
            continue
        table = json.loads(output(program, name, "--help=json"))
        commands[name] = {**table, "verbs": verbs_of(table["arguments"])}
        for verb in commands[name]["verbs"]:
            own = json.loads(output(program, name, verb, "--help=json"))
            if own != table:
                commands[f"{name} {verb}"] = {**own, "verbs": []}
    return commands


def tops(commands):
    return {name: command for name, command in commands.items() if " " not in name}


def longest_first(commands):
    return sorted(commands.items(), key=lambda item: " " not in item[0])


# --- man ------------------------------------------------------------------------------------------


def roff(text):
    for plain, escaped in (("\\", r"\e"), ("-", r"\-"), ("'", r"\(aq"), ("`", r"\(ga")):
        text = text.replace(plain, escaped)
    return re.sub(r"(?m)^\.", r"\\&.", text)


def paragraphs(text):
    """What is indented keeps its lines; the rest is filled."""
    blocks = re.findall(r"(?m)(?:^ .*\n)+|(?:^\S.*\n)+", text + "\n")
    return ".PP\n".join(f".nf\n{roff(block)}.fi\n" if block[0] == " " else roff(block) for block in blocks)


def item(label, text):
    return f".TP\n{label}\n{roff(text)}\n"


def reference(name):
    return rf"\fB{roff('-'.join(['synod', *name.split()]))}\fR(1)"


def page(title, version, summary, sections, number=1, names=None):
    day = time.strftime("%Y-%m-%d", time.gmtime(int(os.environ.get("SOURCE_DATE_EPOCH", time.time()))))
    head = f'.TH {title.upper()} {number} {day} "{version}" "Synod Manual"\n.SH NAME\n{roff(f"{names or title} - {summary}")}\n'
    return head + "".join(f".SH {name}\n{text}" for name, text in sections.items() if text)


def man_flag(flag):
    notes = (("One of", ", ".join(flag["choices"])), ("Default", flag["default"]), ("Variable", flag["variable"]))
    return (f".SS {roff(flag['group'])}\n" if flag["group"] else "") + item(
        rf"\fB{roff('--' + flag['name'])}\fR" + (rf" \fI{roff(flag['value'])}\fR" if flag["value"] else ""),
        flag["help"] + "." + "".join(f"\n{label}: {text}." for label, text in notes if text))


def man_pages(commands, version):
    for name, command in commands.items():
        title = "synod-" + name.replace(" ", "-")
        related = ["", *(other for other in commands if other != name and other.split()[0] == name.split()[0])]
        yield title, page(title, version, command["summary"], {
            "SYNOPSIS": f".B synod {roff(name)}\n{roff(' '.join(['[flags]', *command['arguments'].split()]))}\n",
            "DESCRIPTION": paragraphs(command["description"]),
            "OPTIONS": "".join(map(man_flag, command["flags"])),
            "EXAMPLES": paragraphs(command["examples"]),
            "SEE ALSO": ",\n".join(map(reference, related)) + "\n"})
    yield "synod-lab", ".so man1/synod.1\n"
    yield "synod", page("synod", version, "replicated store for configuration and coordination", {
        "SYNOPSIS": ".B synod\nCOMMAND [flags]\n",
        "DESCRIPTION": paragraphs(
            "Synod replicates one ordered log across its members, and serves the etcd v3 API, the ZooKeeper protocol, "
            "Consul's API and Redis streams from it. This program is both the server and the client. The simulation and verification commands run "
            "synod-lab.\n\nTo see a cluster run, fail and recover on this machine:\n  synod demo"),
        "COMMANDS": "".join(item(reference(name), command["summary"]) for name, command in tops(commands).items()),
        "FILES": item("/etc/default/synod", "the settings of synod.service") +
        item("/var/lib/synod", "the data directory: write-ahead log and snapshots") +
        item("/usr/share/doc/synod/doc", "the manual: start at README.md; cli.md lists the exit codes") +
        item("/usr/share/synod", "Prometheus alert rules, a Grafana dashboard and container files")})


def prose(comment):
    return paragraphs(re.sub(r"(?m)^(/\*| \*) ?|`", "", comment.removesuffix("*/").rstrip()))


def library_pages(version):
    """A page for each part of the header, under the names of all its functions."""
    with open(os.path.join(os.path.dirname(__file__), "../include/synod.h"), encoding="utf-8") as file:
        head, *parts = re.split(r"/\* --- (\w+): (.*?) -+ \*/", file.read().partition("#pragma GCC visibility pop")[0])
    index = ""
    for name, summary, text in zip(parts[::3], parts[1::3], parts[2::3]):
        title, functions = f"libsynod-{name.lower()}", re.findall(r"(?m)^\w.*?(synod_\w+)\(", text)
        blocks = [re.match(r"(?s)(?:(/\*.*?\*/)\n)?(.*)", block).groups() for block in text.strip().split("\n\n")]
        yield title, page(title, version, summary, {
            "SYNOPSIS": ".B #include <synod.h>\n",
            "DESCRIPTION": ".PP\n".join(f".nf\n.ft B\n{roff(code)}\n.ft R\n.fi\n" + (f".RS\n{prose(comment)}.RE\n" if comment else "")
                                        for comment, code in blocks),
            "SEE ALSO": ".BR libsynod (3)\n"}, 3, ", ".join([title, *functions]))
        yield from ((function, f".so man3/{title}.3\n") for function in functions)
        index += item(rf"\fB{roff(title)}\fR(3)", f"{summary}: {', '.join(functions)}")
    summary, comment = re.match(r"(?s)/\* libsynod: (.*?)\.\n(.*?\*/)", head).groups()
    yield "libsynod", page("libsynod", version, summary, {"DESCRIPTION": prose(comment), "FUNCTIONS": index}, 3)


# --- completions ----------------------------------------------------------------------------------


def brief(flag):
    return re.split(r"; | \(", flag["help"])[0]


def bash(commands):
    def offer(words, paths):
        return f"words={shlex.quote(' '.join(words))}" + (" files=yes" if PATHS.search(paths) else "")

    cases = ""
    for name, command in longest_first(commands):
        values = "".join(f"        --{flag['name']}) {offer(flag['choices'], flag['value'])} ;;\n"
                         for flag in command["flags"] if flag["value"])
        verbs = f"        {name}) {offer(command['verbs'], '')} ;;\n" if command["verbs"] else ""
        flags = " ".join(["--help", *("--" + flag["name"] for flag in command["flags"])])
        cases += (f"    '{name} '*)\n        flags='{flags}'\n        case $before in\n{values}{verbs}"
                  f"        *) {offer([], command['arguments'])} ;;\n        esac ;;\n")
    return f"""_synod() {{
    local word=${{COMP_WORDS[COMP_CWORD]#=}} before=${{COMP_WORDS[COMP_CWORD-1]}} words= files= flags='--help --version'
    [[ $before != = ]] || before=${{COMP_WORDS[COMP_CWORD-2]}}
    case "${{COMP_WORDS[*]:1:COMP_CWORD-1}} " in
    ' ') {offer(tops(commands), '')} ;;
{cases}    esac
    [[ $word != -* ]] || words=$flags
    [[ -z $files ]] || compopt -o default
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
}}
complete -F _synod synod
"""


def zsh(commands):
    def action(words, paths):
        return f"({' '.join(words)})" if words else "_files" if PATHS.search(paths) else " "

    def flag_spec(flag):
        text, value = (re.sub(r"([][:\\])", r"\\\1", part) for part in (brief(flag), flag["value"]))
        return f"--{flag['name']}" + (f"=[{text}]:{value}:{action(flag['choices'], value)}" if value else f"[{text}]")

    cases = ""
    for name, command in longest_first(commands):
        specs = ["--help[show help for this command]", *map(flag_spec, command["flags"]),
                 *([f"1:verb:{action(command['verbs'], '')}"] if command["verbs"] else []),
                 f"*:argument:{action([], command['arguments'])}"]
        cases += f"'{name} '*) _arguments {shlex.join(specs)} ;;\n"
    return f"""#compdef synod
local -a known=({shlex.join(f"{name}:{command['summary']}" for name, command in tops(commands).items())})
if (( CURRENT == 2 )); then
    _describe command known
    return
fi
shift words
(( CURRENT-- ))
case "${{words[1,CURRENT-1]}} " in
{cases}esac
"""


def fish(commands):
    def line(within, *rest):
        return shlex.join(["complete", "-c", "synod", "-n", f'__synod_after "{within}"', *rest]) + "\n"

    text = """function __synod_after
    set -l words (commandline -opc)
    string match -qr -- "^$argv[1]\\$" "$words[2..]"
end
complete -c synod -f -l help -d 'show help for this command'
complete -c synod -f
"""
    text += "".join(line("", "-a", name, "-d", command["summary"]) for name, command in tops(commands).items())
    for name, command in commands.items():
        within = "".join(f"(?!{other})" for other in commands if other.startswith(name + " ")) + name + "( .*)?"
        if command["verbs"]:
            text += line(name, "-a", " ".join(command["verbs"]))
        if PATHS.search(command["arguments"]):
            text += line(f"{name} .*" if command["verbs"] else within, "-F")
        for flag in command["flags"]:
            value = ["-rF"] if PATHS.search(flag["value"]) else ["-xa", " ".join(flag["choices"])]
            text += line(within, "-l", flag["name"], "-d", brief(flag), *(value if flag["value"] else []))
    return text


def main(program, folder):
    commands = read_commands(program)
    files = {"bash-completion/completions/synod": bash(commands), "zsh/site-functions/_synod": zsh(commands),
             "fish/vendor_completions.d/synod.fish": fish(commands)}
    version = output(program, "version").strip()
    files.update((f"man/man3/{title}.3", text) for title, text in library_pages(version))
    for title, text in man_pages(commands, version):
        files[f"man/man1/{title}.1"] = text
    for name, text in files.items():
        path = os.path.join(folder, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "w", encoding="utf-8") as file:
            file.write(text)


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*sys.argv[1:3])
