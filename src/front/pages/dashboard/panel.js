// The panel beside the list, which shows one item. On a narrow screen it replaces the list.

let panel;  // {id, tab, edited, watch, back}; undefined while it is closed

function tell(id, look = "", text = "") {
  if (!$(id)) return;
  $(id).className = look;
  fill($(id), ...text ? [text] : []);
}

const panelHasEdits = () => !!panel?.edited?.();
const mayLeavePanel = async () => !panelHasEdits() || confirmed("Discard your changes?", "", "They have not been saved.", "Discard");

function closePanel() {
  const back = panel?.back, focused = $("panel").contains(document.activeElement);
  if (tab && back?.path && location.hash == addressOf(tab, back.path) && !$("prefix").value) setAddress(folder);
  panel = undefined;
  $("panel").hidden = true;
  $("panel").replaceChildren();
  $("browser").classList.remove("split");
  markSelected();
  if (focused) (back?.isConnected ? back : $("prefix")).focus();
}

function fillPanel(title, ...content) {
  const close = button("Close", async () => await mayLeavePanel() && closePanel(), {id: "close"});
  $("panel").replaceChildren(make("div", {class: "ends"}, make("h2", {class: "name"}, title), close), ...content);
}

// `load()` gives {title, content, edited, watch}. `watch()` runs every second. Resolves to false if another item was opened meanwhile.
async function showPanel(id, load) {
  const own = panel = {id, tab, back: $("panel").contains(document.activeElement) ? panel?.back : document.activeElement};
  if ($("panel").hidden) fillPanel("Loading…");
  $("panel").hidden = false;
  $("panel").inert = true;
  $("browser").classList.add("split");
  tell("notice");
  markSelected();
  const {title, content, edited, watch} = await load().catch(({message}) =>
    ({title: "Cannot open this", content: [make("p", {id: "result", class: "unavailable"}, `${capitalized(message)}.`)]}));
  if (panel != own) return false;
  Object.assign(own, {edited, watch});
  fillPanel(title, ...content);
  $("panel").inert = false;
  ($("name") ?? $("panel")).focus();
  return true;
}

const openPanel = async (id, load) => await mayLeavePanel() && showPanel(id, load);
const capitalized = text => text.replace(/^./, c => c.toUpperCase());
const resultLine = () => make("p", {id: "result", role: "status"});

// What to say about a failed change. Without an answer, it may have been applied.
function failureText({message, status, code}) {
  const unknown = (!status || [2, 4, 14].includes(code) || status > 501) && !message.includes("nothing was changed");
  return `${capitalized(message)}.${unknown ? " The change may have been applied, or may be applied later." : ""}`;
}

// A button that changes data. `work()` gives the text for its success, or nothing if the user has cancelled.
// Afterwards `reopen()` shows the new state, also after an error that is marked `outdated`. Without it, the panel closes.
function command(label, attributes, work, reopen) {
  let busy = false;
  return button(label, async ({currentTarget}) => {
    if (busy) return;
    const own = panel, inPanel = $("panel").contains(currentTarget);
    const line = () => inPanel && panel == own ? "result" : "notice";
    const fields = inPanel ? [...$("panel").querySelectorAll("textarea, #name")] : [];
    busy = true;
    fields.forEach(field => field.readOnly = true);  // what is typed now would be lost
    currentTarget.setAttribute("aria-busy", true);
    tell(line());
    const slow = setInterval(() => $("confirm").open || $(line())?.textContent || tell(line(), "degraded", "Waiting for the member…"), 1e3);
    try {
      const text = await work();
      if (!text) return tell(line());
      const here = line() == "result";
      if (here && !reopen) closePanel(), $("notice").focus();
      tell(here && await reopen?.() ? "result" : "notice", "healthy", text);
      browse();
    } catch (error) {
      tell(error.outdated && line() == "result" && await reopen() ? "result" : line(), "unavailable", failureText(error));
    } finally {
      clearInterval(slow);
      busy = false;
      fields.forEach(field => field.readOnly = false);
      currentTarget.removeAttribute("aria-busy");
    }
  }, attributes);
}

// A button that appends further items before itself. `load()` gives {items, more}.
function moreButton(label, id, load) {
  const row = make("div", {class: "row"}, button(label, async ({currentTarget}) => {
    currentTarget.disabled = true;
    const {items, more} = await load().catch(({message}) => ({items: [make("p", {class: "item"}, `${capitalized(message)}.`)], more: true}));
    row.before(...items);
    currentTarget.disabled = false;
    if (!more) row.remove();
  }, {id}));
  return row;
}

onbeforeunload = event => { if (panelHasEdits()) event.preventDefault(); };
