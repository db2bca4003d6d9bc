// Three socket.io servers with the Redis adapter, each with one client. See redis_frameworks_test.py.
const http = require("http");
const fs = require("fs");
const { setTimeout: sleep } = require("timers/promises");
const Redis = require("ioredis");
const { Server } = require("socket.io");
const { io: connect } = require("socket.io-client");
const { createAdapter } = require("@socket.io/redis-adapter");

const [url, ca] = process.argv.slice(2);
const SERVERS = 3;
const report = (error) => console.log(`failed ${error.message}`);
// The adapter does not await its PUBLISH calls.
process.on("unhandledRejection", report);

async function start() {
  const publisher = new Redis(`${url}/1`, ca ? { tls: { ca: fs.readFileSync(ca) } } : {});
  const subscriber = publisher.duplicate();
  [publisher, subscriber].forEach((one) => one.on("error", report));
  await Promise.all([publisher.ping(), subscriber.ping()]);
  const listener = http.createServer();
  const server = new Server(listener, { adapter: createAdapter(publisher, subscriber, { requestsTimeout: 2000 }) });
  await new Promise((done) => listener.listen(0, "127.0.0.1", done));
  connect(`http://127.0.0.1:${listener.address().port}`).on("round", (number, acknowledge) => acknowledge(number));
  return server;
}

async function reachesAll(server, number) {
  const sockets = await server.fetchSockets();
  const answers = await server.timeout(2000).emitWithAck("round", number);
  if (sockets.length !== SERVERS || answers.length !== SERVERS)
    throw new Error(`${sockets.length} sockets and ${answers.length} acknowledgements`);
}

async function main() {
  const servers = [];
  while (servers.length < SERVERS) servers.push(await start());
  for (let number = 1; ; number++) {
    await Promise.all(servers.map((server) => reachesAll(server, number))).then(() => console.log(`round ${number}`), report);
    await sleep(100);
  }
}

main();
