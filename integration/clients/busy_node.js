// ioredis or node-redis through a proxy: counts with every kind of request, and checks each result. See README.md.

const { deepStrictEqual } = require("node:assert");
const { readFileSync } = require("node:fs");
const { createRequire } = require("node:module");

const settings = JSON.parse(process.argv[2]);
const library = createRequire(process.cwd() + "/")(settings.library);
const say = (event, what) => console.log(JSON.stringify({ event, ...what }));
const report = (error) => say("error", { error: String(error) });

process.stdin.resume();
process.stdin.on("end", () => process.exit(0));

const { key, user: username, password } = settings;
const [[host, port]] = settings.sentinels;
const protocol = Number(key.at(-1));
const tls = settings.ca ? { ca: readFileSync(settings.ca) } : undefined;
const SCRIPT = "return redis.call('INCR', KEYS[1])";

async function ioredis() {
  const client = new library({ host, port, username, password, db: 1, protocol, tls });
  client.on("error", report).on("close", () => report("closed"));
  client.defineCommand("count", { numberOfKeys: 1, lua: SCRIPT });
  const results = async (batch) => (await batch.incr(key).count(key).exec()).map(([error, result]) => error ?? result);
  return {
    count: async () => [await client.incr(key), await client.count(key), ...(await results(client.pipeline())), ...(await results(client.multi()))],
    push: (number) => client.rpush(`${key}:jobs`, number),
    pop: async () => (await client.blpop(`${key}:jobs`, 0))[1],
  };
}

async function nodeRedis() {
  const socket = { host, port, ...(tls && { tls: true, ...tls }) };
  const client = await library.createClient({ socket, username, password, database: 1, RESP: protocol }).on("error", report).connect();
  const sha = await client.scriptLoad(SCRIPT);
  const batch = () => client.multi().incr(key).evalSha(sha, { keys: [key] });
  return {
    count: async () => [await client.incr(key), await client.evalSha(sha, { keys: [key] }), ...(await batch().execAsPipeline()), ...(await batch().exec())],
    push: (number) => client.rPush(`${key}:jobs`, String(number)),
    pop: async () => (await client.blPop(`${key}:jobs`, 0)).element,
  };
}

const connect = settings.library === "ioredis" ? ioredis : nodeRedis;

async function produce(client) {
  for (let n = 0; ; n += 1) {
    deepStrictEqual(await client.count(), [1, 2, 3, 4, 5, 6].map((step) => 6 * n + step));
    await client.push(n);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

async function consume(client) {
  for (let n = 0; ; n += 1) {
    deepStrictEqual(await client.pop(), String(n));
    say("write", { n });
  }
}

for (const work of [produce, consume]) connect().then(work).catch(report);
