// As ../go-redis/client.go, through ioredis.
const Redis = require('ioredis');

const sentinels = process.argv.slice(2).map(text => ({host: text.split(':')[0], port: +text.split(':')[1]}));
const c = new Redis({sentinels, name: 'any name'});

async function round() {
    await c.multi().del('js').xgroup('CREATE', 'js', 'g', 0, 'MKSTREAM').xadd('js', '*', 'data', 'job').exec();
    const [[, [[id, fields]]]] = await c.xreadgroup('GROUP', 'g', 'a', 'BLOCK', 0, 'STREAMS', 'js', '>');
    const [pending] = await c.xpending('js', 'g');
    const [, claimed] = await c.xautoclaim('js', 'g', 'b', 0, 0);
    console.log([fields[1], pending, claimed.length, await c.xack('js', 'g', id), await c.xlen('js')].join(' '));
}

round().then(() => process.stdin.once('data', () => round().then(() => c.quit())));
