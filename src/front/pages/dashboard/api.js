// The JSON gateway of this page's own member, and logging in.

let token, admitted;  // the token lives no longer than the page
let lastUser;

// Keys and values are held as strings of bytes.
const utf8 = text => Array.from(new TextEncoder().encode(text), byte => String.fromCharCode(byte)).join("");
const bytesOf = base64 => Uint8Array.from(atob(base64), c => c.charCodeAt(0));

// Undefined if the bytes are not UTF-8.
function textOf(raw) {
  try {
    return new TextDecoder("utf-8", {fatal: true, ignoreBOM: true}).decode(Uint8Array.from(raw, c => c.charCodeAt(0)));
  } catch {}
}

const readable = raw => visible(textOf(raw) ?? raw.replace(/[^ -~]/g, escaped));
const decode = (base64 = "") => readable(atob(base64));

async function post(path, body, signal) {
  const response = await fetch(path, {method: "POST", body: JSON.stringify(body), headers: token ? {Authorization: token} : {}, signal})
    .catch(() => Promise.reject(Error(`${location.host} does not answer. If it stays down, open another member’s dashboard`)));
  if (response.ok) return response;
  const answer = await response.json().catch(() => ({}));
  const {message = response.statusText, code} = answer.error?.message ? answer.error : answer;  // a stream nests its error
  const wantsUser = response.status == 401 || message.includes("user name is empty");
  if (wantsUser) admit("login", token ? "Your session has expired." : "");
  throw Object.assign(Error(message.replace(/^(synod|etcdserver): /, "")), {status: response.status, code});
}

const call = async (path, body = {}) => (await post(path, body, AbortSignal.timeout(15e3))).json();

// Yields the messages of a streaming response.
async function* callStream(path, body = {}) {
  const reader = (await post(path, body)).body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = "", read; !(read = await reader.read()).done;) {
    const lines = (rest + read.value).split("\n");
    rest = lines.pop();
    for (const {result, error} of lines.map(line => JSON.parse(line))) {
      if (error) throw Error(error.message);
      yield result;
    }
  }
}

// What is offered: "all", "browser", "login" or "nothing". The member still authorizes every request.
function admit(level, note) {
  admitted = level;
  if (level == "login") token = null;
  $("browser").hidden = level != "all" && level != "browser";
  $("actions").hidden = level != "all";
  $("login").hidden = level != "login";
  $("logout").hidden = !token;
  fill($("access"), note);
  clearList();
  showTop();
}

async function findAccess() {
  try {
    await call("v3/maintenance/status");
    // With --zoo-cfg, a port may serve the status and nothing else.
    await call("synod/v1/limits/list").catch(error => error.status == 403 && Promise.reject(error));
    admit("all", "");
  } catch ({status, message}) {
    if (status == 404 || status == 405) admit("nothing", "Keys and actions are not served at this address.");
    if (status == 403) admit("nothing", message);
  }
}

$("login").onsubmit = async event => {
  event.preventDefault();
  const name = $("user").value, password = $("password").value;
  $("password").value = "";
  try {
    ({token} = await call("v3/auth/authenticate", {name, password}));
    const {roles = []} = await call("v3/auth/user/get", {name});
    if (name != lastUser) closePanel();  // an unsaved edit survives the expiry of a token
    lastUser = name;
    admit(roles.includes("root") ? "all" : "browser", `Logged in as ${name}.`);
    $("prefix").focus();
    browse();
  } catch ({message}) {
    admit("login", message);
  }
};

$("logout").onclick = async () => {
  if (!await mayLeavePanel()) return;
  closePanel();
  admit("login", "");
};
