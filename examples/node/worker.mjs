// A worker for the queue app/jobs, which commits each job's result exactly once. A job is a number of milliseconds to
// work. It uses Synod's JSON API, and needs only Node.js 26 or later:
//
//   . DIR/app.env
//   synod queue push app/jobs 100 5000
//   node worker.mjs
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { hostname } from "node:os";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const QUEUE = "app/jobs";

/** Returns the keys to write. `signal` aborts when the worker stops or has lost the job. */
async function handle(job, signal) {
  if (!/^\d+$/.test(job.body)) throw new Error("the job is not a number");
  await sleep(Number(job.body), null, { signal });
  return { [`app/results/${job.id}`]: `delivery ${job.deliveries}` };
}

// The connection

const { env } = process;
const [ca, cert, key] = [env.SYNOD_CACERT, env.SYNOD_CERT, env.SYNOD_KEY].map((path) => (path ? readFileSync(path) : undefined));
const members = (env.SYNOD_ENDPOINTS || "127.0.0.1:2379").split(",")
  .map((member) => (member.includes("://") ? member : `${ca ? "https" : "http"}://${member}`));
const [, name, password] = env.SYNOD_USER?.match(/^([^:]*):(.*)$/) ?? [];
const INVALID = 3, NOT_FOUND = 5, ABORTED = 10, UNAUTHENTICATED = 16; // gRPC's codes
const TRANSIENT = [1, 2, 4, 8, 13, 14, 15, UNAUTHENTICATED];
const base64 = (text) => Buffer.from(text).toString("base64");
let current = Math.floor(Math.random() * members.length);
let token = "";

/** One request to one member. The server's errors have a numeric `code`. */
async function post(member, path, body, signal, headers = {}) {
  const response = await new Promise((resolve, reject) => (member.startsWith("https") ? https : http)
    .request(member + path, { method: "POST", headers, signal, ca, cert, key }, resolve)
    .on("error", reject).end(JSON.stringify(body)));
  const answer = await json(response);
  if (response.statusCode !== 200) throw Object.assign(new Error(answer.message), { code: answer.code });
  return answer;
}

/** One attempt. A failure moves the worker to the next member, and so does the time limit if the member is frozen. */
async function attempt(method, body, signal) {
  const used = current;
  const oldLogin = token !== "";
  try {
    if (name && !token) token = (await post(members[used], "/v3/auth/authenticate", { name, password }, signal)).token;
    return await post(members[used], `/synod/v1/stream/${method}`, body, signal, token ? { authorization: token } : {});
  } catch (error) {
    const expired = oldLogin && [UNAUTHENTICATED, INVALID].includes(error.code); // INVALID: the user may have changed
    if (expired) token = "";
    error.transient = expired || typeof error.code !== "number" || TRANSIENT.includes(error.code);
    if (error.transient) current = (used + 1) % members.length;
    throw error;
  }
}

// The worker

const stopping = new AbortController();
const consumer = { streams: [base64(QUEUE)], group: base64("workers"), consumer: base64(`${hostname()} pid ${process.pid}`) };

function settlement(delivery, item, txn) {
  return { stream: delivery.stream, group: consumer.group, items: [{ id: delivery.entry.id, token: delivery.token, ...item }], txn };
}

/** Returns whether this call has settled the job. Repeating it is safe, because a token settles only once. */
async function settle(delivery, item, txn) {
  for (let limit = 2000; ; limit = Math.min(2 * limit, 16000)) {
    try {
      return (await attempt("settle", settlement(delivery, item, txn), AbortSignal.timeout(limit))).settled[0];
    } catch (error) {
      if (error.code === ABORTED || error.code === NOT_FOUND) return false;
      if (!error.transient) throw error;
      await sleep(200);
    }
  }
}

/** Extends the job's visibility timeout until `held` aborts. Aborts it if the job is refused or may have expired. */
async function extend(delivery, held) {
  const timeout = Number(delivery.hold_ms ?? 0);
  const interval = Math.ceil(timeout / 4);
  for (let expiry = performance.now() + timeout; timeout > 0 && !held.signal.aborted; ) {
    const sent = performance.now();
    try {
      const { settled } = await attempt("settle", settlement(delivery, { outcome: "EXTEND" }), AbortSignal.timeout(interval));
      expiry = settled[0] ? sent + timeout : 0;
      if (settled[0]) await sleep(interval, null, { ref: false });
    } catch {
      await sleep(50);
    }
    if (performance.now() > expiry) held.abort();
  }
}

async function run(delivery) {
  const body = Buffer.from(delivery.entry.fields.find((field) => field.name === base64("data"))?.value ?? "", "base64").toString();
  const job = { id: delivery.entry.id, body, deliveries: Number(delivery.count) };
  const held = new AbortController();
  stopping.signal.onabort = () => held.abort();
  extend(delivery, held);
  try {
    stopping.signal.throwIfAborted();
    console.log(`started ${job.id}, delivery ${job.deliveries}`);
    const success = Object.entries(await handle(job, held.signal))
      .map(([path, value]) => ({ request_put: { key: base64(path), value: base64(value) } }));
    // The result and the acknowledgement are one step, which fails if another worker has taken over.
    if (await settle(delivery, { outcome: "DONE" }, { success })) console.log(`committed ${job.id}`);
  } catch (error) {
    held.abort();
    // RELEASE gives the job back without using up a delivery.
    await settle(delivery, stopping.signal.aborted ? { outcome: "RELEASE" } : { outcome: "RETRY", ms: 1000, error: String(error) });
  } finally {
    held.abort();
  }
}

// The answer to a cancelled take may have a job in it, so a worker that stops asks its member to end the wait.
function stop() {
  stopping.abort();
  attempt("endtake", consumer, AbortSignal.timeout(2000)).catch(() => {}); // otherwise the wait ends by itself
  setTimeout(() => process.exit(1), 15000).unref();
}

process.once("SIGINT", stop).once("SIGTERM", stop);
while (!stopping.signal.aborted) {
  try {
    const { deliveries = [] } = await attempt("take", { ...consumer, wait_ms: 5000 }, AbortSignal.timeout(10000));
    for (const delivery of deliveries) await run(delivery);
  } catch (error) {
    if (!error.transient) throw error;
    console.error(`retrying: ${error.message}`);
    await sleep(200);
  }
}
