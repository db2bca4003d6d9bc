// ioredis or node-redis, as the first argument says, for sentinel_clients_test.py, which describes the rest.
const {setTimeout: sleep} = require('timers/promises');

const [library, stream, name, ...addresses] = process.argv.slice(2);
const sentinels = addresses.map(text => ({host: text.split(':')[0], port: +text.split(':')[1]}));
const logError = error => console.log(`error event: ${error}`);

// Each returns add(number) and read(id). A blocked read holds up its connection, so the reader has its own client.
const libraries = {
    async ioredis() {
        const Redis = require('ioredis');
        const connect = () => new Redis({sentinels, name, failoverDetector: true, sentinelCommandTimeout: 1000})
            .on('error', logError).on('sentinelError', logError);
        const writer = connect(), reader = connect();
        return {
            add: number => writer.xadd(stream, '*', 'n', number),
            read: async id => ((await reader.xread('BLOCK', 1000, 'STREAMS', stream, id))?.[0][1] ?? []).map(([id, [, n]]) => [id, n]),
        };
    },
    async redis() {
        // It listens to one sentinel only, and without these options never notices that this one is frozen.
        const sentinelClientOptions = {pingInterval: 1000, socket: {socketTimeout: 3000}};
        const connect = () => require('redis').createSentinel({name, sentinelRootNodes: sentinels, sentinelClientOptions})
            .on('error', logError).on('client-error', ({error}) => logError(error)).connect();
        const writer = await connect(), reader = await connect();
        return {
            add: number => writer.xAdd(stream, '*', {n: `${number}`}),
            read: async id => ((await reader.xRead({key: stream, id}, {BLOCK: 1000}))?.[0].messages ?? []).map(e => [e.id, e.message.n]),
        };
    },
};

async function repeat(what, call) {
    for (;;) {
        await call().catch(error => {
            console.log(`failed ${what}: ${error}`);
            return sleep(100);
        });
    }
}

libraries[library]().then(({add, read}) => {
    let number = 0, last = '0';
    repeat('write', async () => {
        await add(++number);
        console.log(`acked ${number}`);
        await sleep(50);
    });
    repeat('read', async () => {
        for (const [id, n] of await read(last)) {
            console.log(`read ${n}`);
            last = id;
        }
    });
});
