// Draws course.json, which is what the program has played. Nothing here knows about consensus.
const $ = selector => document.querySelector(selector);
const course = await fetch("course.json").then(answer => answer.json()).catch(error => {
  $("#title").textContent = "No answer. Is synod learn --web still running?";
  throw error;
});

let story, index, broken, asking, guess, playing, timer;

const path = () => broken ? [...story.steps.slice(0, story.fork), ...story.broken] : story.steps;
const atEnd = () => !asking && index === path().length - 1;
const following = () => course.stories[course.stories.indexOf(story) + 1];

// make("p.note", "text", element): children that are false or missing are left out.
function make(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const element = document.createElement(tag);
  element.className = classes.join(" ");
  element.append(...children.flat().filter(Boolean));
  return element;
}

function placed(element, variables) {
  for (const [name, value] of Object.entries(variables)) element.style.setProperty(`--${name}`, value);
  return element;
}

// --- Glossary and source

function opens(link, content) {
  link.href = "#";
  link.onclick = event => {
    event.preventDefault();
    $("#detail").replaceChildren(...content());
    if (!$("dialog").open) $("dialog").showModal();
  };
  return link;
}

function definition(term) {
  return [make("h3", term.name), make("p", prose(term.meaning), term.origin && make("small", ` (${term.origin})`))];
}

// Each term is a link where the text first uses it.
function prose(pieces = []) {
  return pieces.map(({text, term}, i) => term !== undefined && pieces.findIndex(p => p.term === term) === i
    ? opens(make("a.term", text), () => definition(course.glossary[term]))
    : text.replaceAll("\n", "\n\n"));
}

function sourceLink(source) {
  if (!source.line) return make("li", `${source.label}: ${source.target}`);
  const place = `${source.path}:${source.line}`;
  const lines = () => source.text.split("\n").flatMap((line, i) => [make("small", `${source.line + i}  `.padStart(5)), `${line}\n`]);
  return make("li", opens(make("a", source.label), () => [make("h3", place), make("pre", lines())]), " ", make("small", place));
}

// --- The ladder

function drawEvent(event, lane, brief) {
  if (!event.to) {
    const label = make("span.label", event.from > 0 && make("b", `${event.from} `), event.text);
    return placed(make(`li.${event.kind}`, label), {at: event.from ? lane(event.from) : 0.5});
  }
  const [name, ...fields] = event.text.split(" ");
  const [from, to] = [lane(event.from), lane(event.to)];
  const fate = {sent: " on its way", lost: " lost"}[event.kind];
  const label = make("span.label", make("span.spoken", `${event.from} to ${event.to}: `), make("b", name),
    !brief && ` ${fields.join(" ")}`, fate && make("i", fate));
  label.title = event.text;
  return placed(make(`li.message.${event.kind}`, label, make(`span.arrow.${to > from ? "right" : "left"}`)),
    {at: (from + to) / 2, left: Math.min(from, to), width: Math.abs(to - from)});
}

const badge = (member, i) => make(`span.badge.${member.role.split(" ")[0]}`, `${i + 1}`);

function drawMember(member, i) {
  const cells = member.log.map(cell => Object.assign(
    make(`span.cell.${cell.standing}`, make("small", `${cell.slot} `), cell.value), {title: `slot ${cell.slot}: ${cell.standing}`}));
  return make("div.member",
    make("div", badge(member, i), make("b", member.role), member.ballot && make("small", `ballot ${member.ballot}`),
      member.note && make("em", member.note)),
    make("div", cells.length ? cells : make("small", "empty log")));
}

function drawScene(scene, _, all) {
  const brief = all.length > 1;
  const lane = node => (node - 0.5) / scene.members.length;
  return make("article",
    brief && make("h2", scene.engine),
    make("div.ladder",
      scene.members.map((member, i) => placed(make("div.lane", badge(member, i)), {at: lane(i + 1)})),
      make("ol", scene.events.filter(e => !e.prose).map((event, order) => placed(drawEvent(event, lane, brief), {order})))),
    make("div.members", scene.members.map(drawMember),
      scene.events.filter(e => e.prose).map(event => make(`p.${event.kind}`, prose(event.prose)))));
}

// --- Steps

function narration(step) {
  if (asking) {
    return [make("h2", "What happens now?"), make("p", prose(step.question)),
      make("div.answers", step.answers.map((text, i) =>
        Object.assign(make("button", make("kbd", `${i + 1}`), text), {onclick: () => answer(i + 1)})))];
  }
  const judged = !guess ? "The answer is" : guess === step.right ? "Right:" : "Not quite. The answer is";
  return [
    broken && make("p.breach", make("b", "Rule broken: "), prose(story.breach)),
    step.question && make("p.asked", prose(step.question), " ",
      make(guess === step.right ? "b.good" : "b", `${judged} “${step.answers[step.right - 1]}”.`)),
    step.text.length > 0 && make("p", prose(step.text)),
    atEnd() && !broken && story.rule && make("p.rule", make("b", "The rule: "), prose(story.rule), " Now break it."),
  ].filter(Boolean);
}

// Playing waits at a question, and stops at the end.
function play(on) {
  playing = on && !atEnd();
  $("#play").textContent = playing ? "Pause" : "Play";
  clearTimeout(timer);
  if (playing && !asking) timer = setTimeout(next, 2000 + 40 * $("#narration").textContent.length);
}

function go(to, {ask = false, breaks = broken, guessed = 0} = {}) {
  broken = Boolean(breaks && story.rule && to >= story.fork);
  index = Math.max(0, Math.min(to, path().length - 1));
  const step = path()[index];
  asking = ask && Boolean(step.question);
  guess = guessed;
  const scenes = (asking ? path()[index - 1] : step)?.scenes ?? [];
  $("main").className = asking ? "asking" : broken ? "broken" : "";
  $("#narration").replaceChildren(...narration(step));
  $("#scenes").className = scenes.length > 1 ? "several" : "";
  $("#scenes").replaceChildren(...scenes.map(drawScene));
  $("#progress").textContent = `${index + 1} / ${path().length}`;
  $("#back").disabled = index === 0;
  $("#next").disabled = atEnd() && !following();
  $("#next").textContent = atEnd() && following() ? "Next story" : "Next";
  $("#play").hidden = atEnd();
  $("#break").hidden = !story.rule;
  $("#break").textContent = broken ? "Keep the rule" : "Break the rule";
  history.replaceState(null, "", `#${encodeURIComponent(story.name)}/${index + 1}${broken ? "/broken" : ""}`);
  scrollTo(0, 0);
  play(playing);
}

function answer(number) {
  if (asking && number <= path()[index].answers.length) go(index, {guessed: number});
}

function next() {
  if (!atEnd()) go(asking ? index : index + 1, {ask: !asking});
  else if (following()) location.hash = following().name;
}

const back = () => go(index - 1);
const togglePlay = () => play(!playing);
const toggleRule = () => story.rule && go(story.fork, {breaks: !broken});

// The address is #STORY/STEP, or #STORY/STEP/broken.
function route() {
  const [name, step, breaks] = location.hash.slice(1).split("/");
  story = course.stories.find(s => encodeURIComponent(s.name) === name) ?? course.stories[course.first];
  document.title = `${story.title} - synod learn`;
  $("#title").textContent = story.title;
  $("#summary").replaceChildren(...prose(story.summary));
  $("#stories").replaceChildren(...course.stories.map(s => make("li",
    Object.assign(make("a", s.title), {href: `#${s.name}`, ariaCurrent: s === story ? "page" : null}))));
  $("#choice").replaceChildren(...course.stories.map((s, i) => new Option(`${i + 1}. ${s.title}`, s.name, false, s === story)));
  $("#papers").replaceChildren(...story.papers.map(paper => make("li", Object.assign(make("a", paper.label), {href: paper.target}))));
  $("#sources").replaceChildren(...story.sources.map(sourceLink));
  $("#sources").parentElement.hidden = story.sources.length === 0;
  go((parseInt(step) || 1) - 1, {ask: true, breaks: breaks === "broken"});
}

const keys = {ArrowRight: next, " ": next, n: next, ArrowLeft: back, b: back, p: togglePlay, x: toggleRule};
addEventListener("keydown", event => {
  if ($("dialog").open || event.ctrlKey || event.metaKey || event.altKey) return;
  if (event.target.matches(event.key === " " ? "button, select" : "select")) return;
  if (/^[1-9]$/.test(event.key)) answer(Number(event.key));
  if (!keys[event.key]) return;
  event.preventDefault();
  keys[event.key]();
});
addEventListener("hashchange", route);
$("#next").onclick = next;
$("#back").onclick = back;
$("#play").onclick = togglePlay;
$("#break").onclick = toggleRule;
$("#choice").onchange = event => location.hash = event.target.value;
opens($("#glossary"), () => course.glossary.flatMap(definition));
route();
