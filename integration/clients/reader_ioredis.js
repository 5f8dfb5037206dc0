// Reads through a proxy with ioredis. A closed connection counts as an error. See README.md.

const { createRequire } = require("node:module");
const Redis = createRequire(process.cwd() + "/")("ioredis");

const settings = JSON.parse(process.argv[2]);
const say = (event, what) => console.log(JSON.stringify({ event, ...what }));
const report = (error) => say("error", { error: String(error) });

process.stdin.resume();
process.stdin.on("end", () => process.exit(0));

const [[host, port]] = settings.sentinels;

async function work() {
  const client = new Redis({ host, port });
  client.on("error", report).on("close", () => report("closed"));
  for (;;) {
    await Promise.all([client.role(), client.get("key")]).then(([[role]]) => say("read", { role }), report);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
}

Array.from({ length: 4 }, work);
