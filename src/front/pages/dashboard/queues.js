// Queues and topics: their groups, and peeking at, retrying, trimming and purging their entries.

const PEEKED = 10, FIELD_LENGTH = 2000, FIELDS_SHOWN = 20;

function entryItem({id, fields = []}) {
  const shown = base64 => {
    const raw = atob(base64 ?? ""), text = textOf(raw) ?? readable(raw);
    return text.length > FIELD_LENGTH ? `${text.slice(0, FIELD_LENGTH)}… (${size(raw.length)})` : text;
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

// Repeats the request until nothing is left, and gives the number of entries that it has removed.
async function purgeAll(request) {
  let total = 0;
  for (let more = true; more;) {
    const answer = await call("synod/v1/stream/purge", request);
    [total, more] = [total + Number(answer.count ?? 0), answer.more];
    if (more) tell("result", "degraded", `Removed ${count(total)} so far. Keep this page open.`);
  }
  return total;
}

async function trim(stream) {
  const keep = make("input", {id: "keep", type: "number", min: 1, value: 1000, "aria-label": "Entries to keep"});
  if (!await confirmed("Trim this topic?", decode(stream), "All but this many of its newest entries are deleted. This cannot be undone.", "Trim", keep)) return;
  if (!keep.value || !keep.checkValidity()) throw refusal("enter a whole number of at least 1");
  return `Removed ${plural(await purgeAll({stream, kind: "KIND_TOPIC", keep: keep.valueAsNumber}), "entry", "entries")}.`;
}

// Changes when a job comes, goes or changes its state, and not as jobs age.
const streamState = info => JSON.stringify(info, (name, value) => ["oldest_ms", "expires_in_ms"].includes(name) ? undefined : value);

async function streamPanel(stream, chosen = {}) {
  const describe = async () => (await call("synod/v1/stream/describe", {stream})).streams[0];
  const seen = await describe(), {settings = {}, length, bytes, delayed, groups = [], groups_count = 0} = seen;
  const kind = settings.queue ? "queue" : "topic", reopen = () => showPanel(`stream:${stream}`, () => streamPanel(stream, chosen));
  async function purge() {
    const {length = 0, last_id: upto, delayed = 0} = await describe();
    if (!await confirmed(`Purge this ${kind}?`, decode(stream), `This deletes ${plural(+length + +delayed, "entry", "entries")} for all groups, ` +
      "including any that are delayed or in progress. This cannot be undone.", "Purge")) return;
    const meant = {stream, kind: `KIND_${kind.toUpperCase()}`};  // another stream may have the name by now
    const total = (delayed ? await purgeAll({...meant, delayed: true}) : 0) + (length ? await purgeAll({...meant, upto}) : 0);
    return `Purged ${plural(total, "entry", "entries")}.`;
  }
  const outdated = make("p", {id: "outdated", role: "status"});
  async function watch() {
    if (streamState(await describe().catch(unlessMissing)) != streamState(seen))
      fill(outdated, `This ${kind} has changed. `, button("Load it again", reopen, {class: "link"}));
  }
  return {title: decode(stream), watch, content: [outdated,
    facts({"Kind": kind, "As of": clockText(Date.now()), "Entries": count(length), "Delayed": delayed && count(delayed), "Size": size(bytes)}),
    make("div", {class: "row"}, button("Refresh", reopen, {id: "refresh"}), length && !settings.queue ? command("Trim…", {id: "trim"}, () => trim(stream), reopen) : "",
      length || delayed ? command("Purge…", {id: "purge", class: "danger"}, purge, reopen) : ""),
    resultLine(), ...groups.map(group => groupItem(stream, group, reopen)),
    groups_count > groups.length ? make("small", {}, `Showing ${groups.length} of ${count(groups_count)} groups.`) : "",
    ...settings.queue || groups.length || delayed ? jobsSection(stream, groups, chosen, reopen) : [],
    make("h3", {}, "Entries"), peekButton(stream)]};
}

const openStream = name => opener(`stream:${name}`, preview(name, 160), () => streamPanel(name), atob(name));

tabs.queues = {
  title: "Queues", empty: "No queues or topics found.",
  async list(prefix, after) {
    const {streams = [], more} = await call("synod/v1/stream/describe", {prefix: btoa(prefix), after, limit: ROWS});
    const rows = streams.flatMap(({name = "", length, groups = [null]}) => groups.map(group => [openStream(name), preview(group?.name),
      ...(group ? [group.waiting, group.held, group.dead].map(count) : [count(length), "–", "–"]).map(number)]));
    return {titles: ["Queue or topic", "Group", "Waiting", "In progress", "Dead"], rows, next: more && streams.at(-1).name};
  },
};
