"""Random registration, catalog and health requests for consul_differential_test.py, and the fields that it compares."""
import json

from consul_requests import NODE, Request, target

SERVICES = ["web", "db", "api-v2"]
IDS = [*SERVICES, "web-1", "web-2", "demo/p1", "db:5432"]
CHECKS = ["disk", "load", "app/ready"]
TAGS = ["primary", "replica", "V1", "a=b"]
STATUSES = ["passing", "passing", "warning", "critical"]
EXTERNAL = {"ext1": "127.0.1.1", "ext2": "127.0.1.2"}  # nodes that are registered through catalog/register
BAD_SERVICES = [{}, {"ID": "web"}, {"Name": "bad", "Port": "x"}, {"Name": "bad", "Address": "0.0.0.0"}, {"Name": "bad", "Address": "::"},
                {"Name": "bad", "Check": {"TTL": "x"}}, {"Name": "bad", "Check": {"TTL": "1h", "Status": "x"}},
                {"Name": "bad", "Weights": {"Passing": 0, "Warning": 1}}]
BAD_CHECKS = [{}, {"ID": "bad", "TTL": "1h"}, {"Name": "bad"}, {"Name": "bad", "TTL": "1h", "Status": "x"},
              {"Name": "bad", "TTL": "1h", "ServiceID": "none"}]

NODE_FIELDS = ["Node", "Address", "Datacenter"]
SERVICE_FIELDS = ["ID", "Service", "Tags", "Address", "Meta", "Port", "Weights", "EnableTagOverride"]
CHECK_FIELDS = ["Node", "CheckID", "Name", "Status", "Notes", "Output", "ServiceID", "ServiceName", "ServiceTags", "Type"]
FLAT_FIELDS = [*NODE_FIELDS, *(f"Service{name}" for name in ("ID", "Name", *SERVICE_FIELDS[2:]))]


def pick(value, fields):
    """An empty list or object equals null: Consul returns either, depending on the route."""
    picked = {name: None if value[name] in ([], {}) else value[name] for name in fields if name in value}
    return {name: ",".join(each or []) if name == "ServiceTags" else each for name, each in picked.items()}


def rows(values, fields):
    """Without Synod's members, which are nodes of their own."""
    return [pick(value, fields) for value in values if value["Node"] in (NODE, *EXTERNAL)]


def compared(path, body):
    """The part of a response body that is compared. Indexes are not, because Consul's agent splits a registration into several writes."""
    if path == "agent/services":
        return {name: pick(service, SERVICE_FIELDS) for name, service in body.items()}
    if path == "agent/checks":
        return {name: pick(check, CHECK_FIELDS) for name, check in body.items()}
    if path.startswith("agent/service/"):
        return pick(body, SERVICE_FIELDS)
    if path == "session/list":
        return [session["ID"] for session in body]
    if path == "catalog/services":
        return {name: sorted(tags) for name, tags in body.items()}
    if path == "catalog/nodes":
        return rows(body, NODE_FIELDS)
    if path.startswith("catalog/node/"):
        return body and {"Node": pick(body["Node"], NODE_FIELDS),
                         "Services": {name: pick(each, SERVICE_FIELDS) for name, each in body["Services"].items() if name != "consul"}}
    if path.startswith("catalog/service/"):
        return rows(body, FLAT_FIELDS)
    if path.startswith("health/service/"):
        body.sort(key=lambda each: (each["Node"]["Node"], each["Service"]["ID"]))  # Consul's filters reorder the instances
        return [{"Node": pick(each["Node"], NODE_FIELDS), "Service": pick(each["Service"], SERVICE_FIELDS),
                 "Checks": sorted(rows(each["Checks"], CHECK_FIELDS), key=lambda check: check["CheckID"])} for each in body]
    if path.startswith("health/"):
        return sorted(rows(body, CHECK_FIELDS), key=lambda check: (check["Node"], check["CheckID"]))
    return body


def put(path, body=None, options=()):
    return Request("PUT", target(path, options), b"" if body is None else json.dumps(body).encode())


class Generator:
    """All checks are TTL checks that outlast the test, so no server opens a connection and no answer depends on timing."""

    def __init__(self, random):
        self.random = random
        self.registered = set()  # checks that may exist
        self.last_external = None

    def some(self, **fields):
        return {name: value for name, value in fields.items() if self.random.random() < 0.5}

    def service_fields(self):
        choice = self.random.choice
        return self.some(Tags=self.random.sample(TAGS, choice([0, 1, 2])), Address=choice(["", "127.0.2.1", "::1", "db.example"]),
                         Port=choice([0, 80, 65535]), Meta=choice([None, {"version": "1"}, {"a": "", "b": "é"}]),
                         Weights={"Passing": choice([1, 10]), "Warning": choice([0, 1])})

    def definition(self):
        return {"TTL": "24h", **self.some(Status=self.random.choice(STATUSES), Notes="a note")}

    def check_id(self):
        return self.random.choice([*CHECKS, f"service:{self.random.choice(IDS)}", f"service:{self.random.choice(IDS)}:1"])

    def register_service(self):
        if self.random.random() < 0.1:
            return put("agent/service/register", self.random.choice(BAD_SERVICES))
        service_id = self.random.choice(IDS)
        name = next((name for name in SERVICES if service_id.startswith(name)), "web")
        checks = self.random.choice([{}, {"Check": {}}, {"Check": self.definition()}, {"Check": self.definition()},
                                     {"Checks": [self.definition()]}, {"Checks": [self.definition(), self.definition()]}])
        body = {"Name": name, **({} if service_id == name else {"ID": service_id}), **self.service_fields(), **checks}
        if self.random.random() < 0.2:
            body = {field.lower(): value for field, value in body.items()}
        return put("agent/service/register", body, ["replace-existing-checks=true"] * (self.random.random() < 0.3))

    def register_check(self):
        if self.random.random() < 0.15:
            return put("agent/check/register", self.random.choice(BAD_CHECKS))
        name = self.random.choice(CHECKS)
        if name in self.registered:  # see "Not generated" in the test
            self.registered.remove(name)
            return put(f"agent/check/deregister/{name}")
        self.registered.add(name)
        owner = {"ServiceID": "web"} if name == "app/ready" else {}
        return put("agent/check/register", {**self.random.choice([{"Name": name}, {"Name": "A check", "ID": name}]), **owner,
                                            **self.definition()})

    def update_check(self):
        if self.random.random() < 0.5:
            return put(f"agent/check/update/{self.check_id()}", {"Status": self.random.choice([*STATUSES, "x"]), **self.some(Output="é\n")})
        return put(f"agent/check/{self.random.choice(['pass', 'pass', 'warn', 'fail'])}/{self.check_id()}", None,
                   self.random.choice([[], ["note=all+good"]]))

    def maintenance(self):
        service = self.random.choice(IDS)
        enable = ["enable=true", *["reason=upgrade"] * (service in SERVICES)]  # the same reason every time
        options = self.random.choice([enable, enable, ["enable=false"], ["enable=false"], [], ["enable=x"]])
        return put(f"agent/service/maintenance/{service}", None, options)

    def deregister(self):
        return put(self.random.choice([f"agent/service/deregister/{self.random.choice(IDS)}", f"agent/check/deregister/{self.check_id()}"]))

    def external(self):
        node, name = self.random.choice(list(EXTERNAL)), self.random.choice(SERVICES)
        service_id = f"ext-{name}"  # not in IDS: unlike Consul, Synod refuses to deregister an ID that only another node has
        if self.random.random() < 0.3:
            return put("catalog/deregister", {"Node": node,
                                              **self.random.choice([{}, {"ServiceID": service_id}, {"CheckID": f"up:{name}"}])})
        check = {"CheckID": f"up:{name}", "Name": "up", "ServiceID": service_id, "Status": self.random.choice(STATUSES)}
        self.last_external = {"Node": node, "Address": EXTERNAL[node], "NodeMeta": {"rack": "a"},
                              "Service": {"ID": service_id, "Service": name, **self.service_fields()}, **self.some(Check=check)}
        return put("catalog/register", self.last_external)

    def amend_external(self):
        """Repeats the last registration with at most one difference, so that no other change moves an index."""
        body = self.last_external
        if not body:
            return self.external()
        if "Check" in body and self.random.random() < 0.6:
            body["Check"]["Output"] = self.random.choice(["", "81% full", "97% full"])
        else:
            body["NodeMeta"] = {"rack": self.random.choice("ab")}
        return put("catalog/register", body)

    def create_session(self):
        """A session that ends when its check turns critical or is removed."""
        return put("session/create", self.random.choice([{"NodeChecks": [self.random.choice(CHECKS[:2])]}, {"Checks": [self.check_id()]},
                                                         {"ServiceChecks": [{"ID": self.check_id()}]}]))

    def write(self):
        return self.random.choice([self.register_service, self.register_service, self.register_check, self.update_check,
                                   self.update_check, self.maintenance, self.deregister, self.external, self.create_session,
                                   self.external, self.amend_external, self.amend_external, self.amend_external])()

    def watches(self):
        """Every read of the catalog that blocks, with random parameters."""
        choice = self.random.choice
        name, node = choice(SERVICES), choice([NODE, *EXTERNAL])
        meta, tag, passing = (choice([[], [each]]) for each in (f"node-meta=rack:{choice('ab')}", "tag=primary", "passing"))
        return [target("catalog/nodes", meta), target("catalog/services", meta), target(f"catalog/service/{name}", meta + tag),
                target(f"catalog/node/{node}"), target(f"catalog/node-services/{node}"), target(f"health/node/{node}"),
                target(f"health/service/{name}", meta + tag + passing), target(f"health/checks/{name}", meta),
                target(f"health/state/{choice(['any', 'any', *STATUSES])}", meta), target("session/list"), target(f"session/node/{NODE}")]

    def read(self):
        choice = self.random.choice
        name, node = choice([*SERVICES, *SERVICES, "WEB", "none", ""]), choice([NODE, NODE, *EXTERNAL, "none", ""])
        tags = [f"tag={tag}" for tag in self.random.sample(["primary", "REPLICA", "v1", "a%3Db"], choice([0, 0, 0, 1, 1, 2]))]
        passing = choice([[], [], ["passing"], ["passing=1"], ["passing=false"], ["passing=x"]])
        return Request("GET", choice([
            target("agent/services"), target("agent/checks"), target(f"agent/service/{choice(IDS)}"), target("catalog/services"),
            target("catalog/nodes"), target("catalog/datacenters"), target(f"catalog/node/{node}"), target(f"catalog/service/{name}", tags),
            target(f"health/service/{name}", tags + passing), target(f"health/service/{name}", passing), target(f"health/checks/{name}"),
            target(f"health/node/{node}"), target(f"health/state/{choice(['any', *STATUSES, ''])}")]))

    @staticmethod
    def clear():
        return [*(put(f"agent/service/deregister/{name}") for name in IDS), *(put(f"agent/check/deregister/{name}") for name in CHECKS),
                *(put("catalog/deregister", {"Node": node}) for node in EXTERNAL)]
