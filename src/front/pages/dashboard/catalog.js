// Consul's services and nodes, with their health.

const healthCells = (instances = {}) => Object.entries(LOOKS).map(([name, look]) => instances[name] ? pill(look, count(instances[name])) : "0");

async function consulList(kind, prefix, titles, cells) {
  const {[kind]: found = [], more, cut_short} = await call(`synod/v1/consul/${kind}`, {prefix: btoa(prefix)});
  return {titles, rows: found.map(cells), more, note: cut_short && "There are too many records to read, so the last row may be incomplete."};
}

function instanceItem({id, node, address, port, status, checks = [], tags = [], meta = []}) {
  return make("div", {class: "item"}, make("div", {class: "ends"}, make("b", {}, preview(id, 160)), pill(LOOKS[status], status)),
    facts({"Node": preview(node, 160), "Address": preview(address, 160), "Port": port, "Tags": tags.map(tag => preview(tag)).join(", "),
      "Meta": meta.map((text, i) => preview(text) + (i % 2 == 0 ? "=" : i + 1 < meta.length ? ", " : "")).join("")}),
    ...checks.map(check => make("div", {}, pill(LOOKS[check.status], check.status), " ", preview(check.name), " ", make("small", {}, preview(check.output, 256)))));
}

async function servicePanel(name) {
  const {instances = [], more} = await call("synod/v1/consul/instances", {prefix: name});
  const rank = ({status}) => Object.keys(LOOKS).indexOf(status);
  return {title: decode(name), content: [
    make("div", {class: "ends"}, `${more ? "The first " : ""}${plural(instances.length, "instance")}`,
      button("Refresh", () => showPanel(`service:${name}`, () => servicePanel(name)), {id: "refresh", class: "link"})),
    ...instances.sort((a, b) => rank(b) - rank(a)).map(instanceItem)]};
}

tabs.services = {
  title: "Services", needs: "consul", empty: "No services found.",
  list: prefix => consulList("services", prefix, ["Service", "Passing", "Warning", "Critical"], ({name, instances}) =>
    [opener(`service:${name}`, preview(name, 160), () => servicePanel(name), atob(name)), ...healthCells(instances)]),
};

const nodeKind = ({kind, failed}) => ["member", "agent"].includes(kind)
  ? pill(failed ? LOOKS.critical : LOOKS.passing, `${kind}, ${failed ? "failed" : "alive"}`) : make("small", {}, kind);

tabs.nodes = {
  title: "Nodes", needs: "consul", empty: "No nodes found.",
  list: prefix => consulList("nodes", prefix, ["Node", "Passing", "Warning", "Critical"], row =>
    [make("span", {}, preview(row.name, 160), make("div", {}, make("small", {}, preview(row.address)), " ", nodeKind(row))), ...healthCells(row.instances)]),
};
