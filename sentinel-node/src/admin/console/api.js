// Requests to the port that served this page, with the token if there is one. It is kept for this tab only.

const KEY = "sentinel-token";
const READ_MS = 5000;
/** As long as the command line waits. */
const CHANGE_MS = 20000;

/** The sentinel answered with an error and its remedy. */
export class Problem extends Error {
  constructor(status, problem) {
    super(problem.error);
    this.status = status;
    this.remedy = problem.remedy;
  }
}

/** Whether a failed change is certain not to have been applied. */
export const isRefusal = (error) => error instanceof Problem && error.status !== 504;

export const token = () => sessionStorage.getItem(KEY) ?? "";

export function setToken(text) {
  if (text) sessionStorage.setItem(KEY, text);
  else sessionStorage.removeItem(KEY);
}

async function request(path, method, limitMs, bearer) {
  const headers = bearer ? { Authorization: `Bearer ${bearer}` } : {};
  let response;
  try {
    response = await fetch(path, { method, headers, signal: AbortSignal.timeout(limitMs), cache: "no-store" });
    if (response.ok) return await response.json();
  } catch (error) {
    throw new Error(error.name === "TimeoutError" ? `this sentinel did not answer within ${limitMs / 1000} s` : "the connection to this sentinel failed");
  }
  const problem = await response.json().catch(() => null);
  throw problem?.error ? new Problem(response.status, problem) : new Error(`the request was answered with status ${response.status}`);
}

export const get = (path, bearer = token()) => request(path, "GET", READ_MS, bearer);
export const post = (path) => request(path, "POST", CHANGE_MS, token());

/** "v1/masters/NAME/failover?to=...". A space, which the sentinel ignores, keeps the browser from removing the names "." and "..". */
export function path(parts, query = {}) {
  const segment = (part) => encodeURIComponent([".", ".."].includes(part) ? `${part} ` : part);
  const tail = new URLSearchParams(query).toString();
  return `v1/${parts.map(segment).join("/")}${tail ? `?${tail}` : ""}`;
}
