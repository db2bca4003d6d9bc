// Queues and topics: their groups, and peeking at, retrying and purging their entries.

const PEEKED = 10, FIELD_LENGTH = 2000, FIELDS_SHOWN = 20;

function entryItem({id, fields = []}) {
  const shown = base64 => {
    const raw = atob(base64 ?? ""), text = textOf(raw) ?? readable(raw);
    return text.length > FIELD_LENGTH ? `${text.slice(0, FIELD_LENGTH)}… (${exactSize(raw.length)})` : text;
  };
  const plain = fields.length == 1 && decode(fields[0].name) == "data";
  const lines = fields.slice(0, FIELDS_SHOWN).map(({name, value}) => plain ? shown(value) : `${preview(name)}: ${shown(value)}`);
  if (fields.length > FIELDS_SHOWN) lines.push(`and ${plural(fields.length - FIELDS_SHOWN, "more field")}`);
  return make("div", {class: "item entry"}, make("small", {}, id), block(lines.join("\n")));
}

// Reading takes nothing from any group.
function peekButton(stream) {
  let after = "";
  return moreButton("Peek at the oldest entries", "peek", async () => {
    const found = [];
    for await (const {entries = []} of callStream("synod/v1/stream/read", {stream, after, count: PEEKED})) found.push(...entries);
    const items = found.length ? found.map(entryItem) : [make("p", {class: "item"}, after ? "No more entries." : "No entries.")];
    after = found.at(-1)?.id;
    if ($("peek")) fill($("peek"), "Show more");
    return {items, more: found.length == PEEKED};
  });
}

function groupItem(stream, {name, waiting, held, dead, oldest_ms, settings = {}}, reopen) {
  async function retry() {
    let total = 0, after = "";
    do {
      const {count = 0, next} = await call("synod/v1/stream/retry", {stream, group: name, after});
      [total, after] = [total + Number(count), next];
    } while (after);
    return `Requeued ${plural(total, "dead letter")}.`;
  }
  return make("div", {class: "item"}, make("b", {}, `Group ${preview(name)}`),
    facts({"Waiting": count(waiting), "In progress": count(held), "Dead letters": count(dead), "Oldest": oldest_ms && seconds(Number(oldest_ms)),
      "Kept in": settings.dead && openStream(settings.dead)}),
    dead ? command("Retry dead letters", {class: "retry"}, retry, reopen) : "");
}

async function streamPanel(stream) {
  const describe = async () => (await call("synod/v1/stream/describe", {stream})).streams[0];
  const {settings = {}, length, bytes, delayed, groups = [], groups_count = 0} = await describe();
  const kind = settings.queue ? "queue" : "topic", reopen = () => showPanel(`stream:${stream}`, () => streamPanel(stream));
  async function purge() {
    const {length = 0, last_id: upto, delayed} = await describe();
    if (!await confirmed(`Purge this ${kind}?`, decode(stream), `This deletes ${plural(length, "entry", "entries")} for all groups, ` +
      `including any that are in progress.${delayed ? " Delayed entries stay." : ""} This cannot be undone.`, "Purge")) return;
    let total = 0;
    for (let more = true; more;) {
      const answer = await call("synod/v1/stream/purge", {stream, upto});
      [total, more] = [total + Number(answer.count ?? 0), answer.more];
      if (more) tell("result", "degraded", `Purged ${count(total)} so far. Keep this page open.`);
    }
    return `Purged ${plural(total, "entry", "entries")}.`;
  }
  return {title: decode(stream), content: [
    facts({"Kind": kind, "Entries": count(length), "Delayed": delayed && count(delayed), "Size": exactSize(bytes)}),
    make("div", {class: "row"}, button("Refresh", reopen, {id: "refresh"}), length ? command("Purge…", {id: "purge", class: "danger"}, purge, reopen) : ""),
    resultLine(), ...groups.map(group => groupItem(stream, group, reopen)),
    groups_count > groups.length ? make("small", {}, `Showing ${groups.length} of ${count(groups_count)} groups.`) : "",
    make("h3", {}, "Entries"), peekButton(stream)]};
}

const openStream = name => opener(`stream:${name}`, preview(name, 160), () => streamPanel(name), atob(name));

tabs.queues = {
  title: "Queues", empty: "No queues or topics found.", denied: "Permission denied: enter a prefix that you have permission to read.",
  async list(prefix, after) {
    const {streams = [], more} = await call("synod/v1/stream/describe", {prefix: btoa(prefix), after, limit: ROWS});
    const rows = streams.flatMap(({name = "", length, groups = [null]}) => groups.map(group => [openStream(name), preview(group?.name),
      ...(group ? [group.waiting, group.held, group.dead].map(count) : [count(length), "–", "–"]).map(number)]));
    return {titles: ["Queue or topic", "Group", "Waiting", "In progress", "Dead"], rows, next: more && streams.at(-1).name};
  },
};
