// Numbers and names as people say them.

/** Milliseconds: "162 ms", "4.2 s", "3 min". */
export function duration(ms) {
  if (ms < 1000) return `${Math.round(ms)} ms`;
  const seconds = ms / 1000;
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  if (seconds < 120) return `${Math.floor(seconds)} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.floor(seconds / 3600)} h`;
  return `${Math.floor(seconds / 86400)} days`;
}

/** "0 B", "18 kB". */
export function bytes(count) {
  const units = ["B", "kB", "MB", "GB", "TB"];
  let value = count;
  let unit = 0;
  while (value >= 1000 && unit < units.length - 1) {
    value /= 1000;
    unit += 1;
  }
  return `${value < 10 && unit > 0 ? value.toFixed(1) : Math.round(value)} ${units[unit]}`;
}

/** Time of day of this browser. */
export function clock(at) {
  const time = new Date(at);
  const two = (number) => String(number).padStart(2, "0");
  return `${two(time.getHours())}:${two(time.getMinutes())}:${two(time.getSeconds())}`;
}

/** The day, too, where it is not today. */
export function moment(at) {
  const time = new Date(at);
  const isToday = time.toDateString() === new Date().toDateString();
  return isToday ? clock(at) : `${time.toLocaleDateString()} ${clock(at)}`;
}

export function count(number, one, many = `${one}s`) {
  return `${number} ${number === 1 ? one : many}`;
}

const EVIDENCE = {
  "alive": "answers",
  "unknown": "not checked yet",
  "refused": "refuses connections",
  "unreachable": "cannot be reached",
  "silent": "does not answer",
  "hung": "hangs",
  "busy": "busy with a script",
  "loading": "is loading its data",
  "persist-fail": "cannot save its data",
  "wrong-role": "has the wrong role",
  "auth": "refuses our password",
  "foreign": "is not known to have the group's data",
  "error-reply": "answers with errors",
  "our-fault": "this sentinel cannot connect",
};

/** What a sentinel saw of a server. */
export function evidence(name) {
  return EVIDENCE[name] ?? name;
}

/** What an event is about, shorter: "slave 10.0.0.2:6379 of orders". What has another form stays as it is. */
export function payload(name, text) {
  const words = text.split(" ");
  const join = (host, port) => (host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`);
  if (name === "+switch-master" && words.length === 5) {
    const [master, from, fromPort, to, toPort] = words;
    return `${master}: ${join(from, fromPort)} → ${join(to, toPort)}`;
  }
  const [kind, , host, port, at, master, , , ...more] = words;
  if (at === "@" && words.length >= 8) return [kind, join(host, port), "of", master, ...more].join(" ");
  if (kind === "master" && words.length >= 4) return ["master", join(host, port), "of", words[1], ...words.slice(4)].join(" ");
  return text;
}
