// A BullMQ worker, or the producer of its jobs. See ../README.md.

const { appendFileSync } = require("node:fs");
const { Queue, Worker } = require("bullmq");

const [framework, role, name, ...addresses] = process.argv.slice(2);
const sentinels = addresses.map((address) => address.split(":")).map(([host, port]) => ({ host, port: Number(port) }));
const connection = sentinels.length > 0 ? { sentinels, name } : { url: name };
const note = (file, number) => appendFileSync(`${framework}.${file}`, `${number}\n`);

async function produce() {
  const queue = new Queue("jobs", { connection }).on("error", console.error);
  for (let number = process.pid * 1e6; ; number += 1) {
    await queue.add("job", { number }).then(() => note("accepted", number), console.error);
    if (role === "one-job") process.exit(0);
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
}

if (role === "worker") {
  // By default an interrupted job is retried only after a minute.
  const options = { connection, lockDuration: 5000, stalledInterval: 2000 };
  new Worker("jobs", async (job) => note("ran", job.data.number), options).on("error", console.error);
} else {
  produce();
}
