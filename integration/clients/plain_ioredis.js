// ioredis with its defaults. The only address in "sentinels" is a proxy. See README.md.

const { createRequire } = require("node:module");
const Redis = createRequire(process.cwd() + "/")("ioredis");

const settings = JSON.parse(process.argv[2]);
const say = (event, what) => console.log(JSON.stringify({ event, ...what }));
const report = (error) => say("error", { error: String(error) });

process.stdin.resume();
process.stdin.on("end", () => process.exit(0));

const [[host, port]] = settings.sentinels;
const client = new Redis({ host, port });
client.on("error", report);

async function work() {
  for (let n = 1; ; n += 1) {
    await client.sadd(settings.key, n).then(() => say("write", { n }), report);
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
}

work();
