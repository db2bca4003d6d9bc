"""Decides which facts a release documents. Only those are recorded, so the others can change.

Facts about commands, flags, exit codes, RPCs and the libraries are read from the help, proto/ and synod.h, or are etcd's or
Consul's, so they need no filter. For JSON fields, routes, metrics and variables, the documentation must have the name. It consists
of the manual, the help, and the .proto files and alert rules that the manual links to.
"""
import re

from . import flags, record
from .build import Build, output_of

# The compatibility pages promise these as a whole.
FOREIGN_ROUTES = ("/v3/", "/v3beta/", "/health", "/livez", "/readyz", "/version", "/proxy/", "/commands")
# Each flag has a variable, and the manual gives the rule.
FLAG_VARIABLES = ("ETCD_", "ETCDCTL_", "SYNOD_")
# These commands print the messages of proto/.
RPC_COMMANDS = {"alarm", "auth", "barrier", "compact", "del", "elect", "get", "lease", "limit", "lock", "member", "moment", "put",
                "queue", "role", "topic", "txn", "user", "watch"}
REPORT_FIELDS = {"version", "role"}  # the other figures of a member's report are in an internal header


class Documentation:
    def __init__(self, build: Build) -> None:
        pages = [build.source / "README.md", build.source / "python/README.md", *build.source.glob("doc/**/*.md")]
        manual = "\n".join(page.read_text() for page in pages)
        protocol = "\n".join(file.read_text() for file in build.source.glob("proto/*.proto"))
        alerts = [file.read_text() for file in build.source.glob("packaging/monitoring/*rules.yml")]
        self.help = {command: output_of(build.binary, *command.split(), "--help")
                     for command in flags.commands_to_probe(build, record.read("flags")) if flags.help_of(build, command)}
        self.text = "\n".join([manual, protocol, *alerts, *self.help.values()])
        self.words = set(re.findall(r"\w+", self.text))
        self.message_fields = set(re.findall(r"(\w+) = \d+", protocol))
        self.json_sections = [section for section in re.split(r"(?m)^(?=#+ )", manual) if re.search(r"--json|JSON|status\.json", section)]

    def json_names(self, command: str) -> set[str]:
        """The names in sections about the command and JSON, in its help's examples of jq, and in the messages that it prints."""
        sections = "".join(section for section in self.json_sections if re.search(rf"`(synod )?{command}\b", section))
        names = {*re.findall(r"`(\w+)`", sections), *re.findall(r"jq \.(\w+)", self.help[command])}
        return names | self.message_fields if command in RPC_COMMANDS else names

    def shows_route(self, path: str) -> bool:
        """One path of a service under /synod/v1 gives the rule for all its methods."""
        return path.startswith(FOREIGN_ROUTES) or re.sub(r"\?.*|(?<=^/synod/v1/)(\w+/).*", r"\1", path) in self.text

    def shows_field(self, subject: str, path: str) -> bool:
        route = re.search(r" (/\S*)", subject)
        if route and not route[1].startswith("/status.json"):
            return self.shows_route(route[1])
        if (figure := re.search(r"\.report\.(\w+)", path)) and figure[1] not in REPORT_FIELDS:
            return False
        return set(re.findall(r"\w+", path)) <= self.json_names("status" if route else subject.split()[0])

    def shows_metric(self, name: str) -> bool:
        """ZooKeeper's metrics also appear without their prefix."""
        return not self.words.isdisjoint({name, f"zk_{name}", re.sub(r"_(bucket|count|sum)$", "", name)})

    def shows(self, fact: str) -> bool:
        if found := re.fullmatch(r"json (.*): (\S+) \w+", fact):
            return self.shows_field(found[1], found[2])
        if found := re.match(r"(?:route \S+|proxy) [A-Z]+ (\S+):", fact):
            return self.shows_route(found[1])
        if found := re.match(r"metric (\w+)", fact):
            return self.shows_metric(found[1])
        if found := re.fullmatch(r"env \S+: (reads|sets) ([A-Z]\S*)", fact):
            return found[2] in self.words or (found[1] == "reads" and found[2].startswith(FLAG_VARIABLES))
        return True
