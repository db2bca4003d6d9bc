// The differences between two values, line by line.

const CELLS_MAX = 4e6, CONTEXT = 2, LINES_MAX = 400, LINE_LENGTH = 2000;

// JSON on one line is broken after each member, without parsing it, which would round large numbers.
function linesOf(raw) {
  let text = textOf(raw) ?? raw.replace(/[^\n -~]/g, escaped);
  if (text.length > 60 && /^[[{].*$/.test(text)) text = text.replace(/("(?:[^"\\]|\\.)*"?)|[,{]/g, (match, string) => string ?? `${match}\n`);
  return raw ? text.split("\n") : [];
}

// Gives [sign, line] pairs, by the longest common subsequence. If that is too much work, all changed lines count as replaced.
function compareLines(a, b) {
  let head = 0, tail = 0;
  while (head < Math.min(a.length, b.length) && a[head] == b[head]) head++;
  while (tail < Math.min(a.length, b.length) - head && a.at(-1 - tail) == b.at(-1 - tail)) tail++;
  const x = a.slice(head, a.length - tail), y = b.slice(head, b.length - tail), width = y.length + 1;
  const common = (x.length + 1) * width <= CELLS_MAX ? new Uint16Array((x.length + 1) * width) : null;
  for (let i = x.length - 1; common && i >= 0; i--)
    for (let j = y.length - 1; j >= 0; j--)
      common[i * width + j] = x[i] == y[j] ? common[(i + 1) * width + j + 1] + 1 : Math.max(common[(i + 1) * width + j], common[i * width + j + 1]);
  const pairs = a.slice(0, head).map(line => [" ", line]);
  for (let i = 0, j = 0; i < x.length || j < y.length;) {
    if (common && i < x.length && x[i] === y[j]) pairs.push([" ", x[i++]]), j++;
    else if (j == y.length || i < x.length && (!common || common[(i + 1) * width + j] >= common[i * width + j + 1])) pairs.push(["−", x[i++]]);
    else pairs.push(["+", y[j++]]);
  }
  return pairs.concat(a.slice(a.length - tail).map(line => [" ", line]));
}

const clipped = (text, length) => text.length > length ? `${text.slice(0, length)}…` : text;
const excerpt = raw => raw ? block(clipped(linesOf(raw).join("\n"), 10 * LINE_LENGTH)) : make("div", {}, make("small", {}, "The value is empty."));

function difference(before, after) {
  if (before == after) return make("div", {}, make("small", {}, "The value is the same."));
  const pairs = compareLines(linesOf(before), linesOf(after));
  const looks = {"+": "healthy", "−": "unavailable", " ": ""}, lines = [];
  let skipped = 0;
  const gap = () => skipped && lines.push(block(`${plural(skipped, "line")} not shown`, {class: "skipped"}));
  pairs.forEach(([sign, line], i) => {
    const near = pairs.slice(Math.max(0, i - CONTEXT), i + CONTEXT + 1).some(pair => pair[0] != " ");
    if (!near || lines.length >= LINES_MAX) return skipped++;
    gap();
    skipped = 0;
    lines.push(block(`${sign} ${clipped(line, LINE_LENGTH)}`, {class: looks[sign]}));
  });
  gap();
  return make("div", {class: "diff"}, ...lines);
}
