// The requests of the object browser, and the words for their figures.

/** A request that has moved no byte for so long is sent again. */
const STALL_MS = 120_000;
const TRIES = 8;
const PAUSE_MS = 250;

/** The server's answer to a request that failed. Status 0 is a broken connection. */
export class Refusal extends Error {
  /**
   * @param {number} status
   * @param {{code?: string, message?: string} | null} problem
   */
  constructor(status, problem) {
    super(problem?.message ?? (status ? `The server or a proxy answered with status ${status}.` : "The connection broke."));
    this.status = status;
    this.code = problem?.code ?? "";
    this.isPassing = [0, 408, 429, 500, 502, 503, 504].includes(status) || ["BadDigest", "RequestTimeout"].includes(problem?.code ?? "");
  }
}

/**
 * Sends one request. Only XMLHttpRequest tells how much of a body has left.
 * @param {string} url
 * @param {Blob | URLSearchParams} body
 * @param {AbortSignal | undefined} signal
 * @param {(sent: number) => void} [onProgress]
 * @returns {Promise<any>}
 */
export function sendOnce(url, body, signal, onProgress = () => {}) {
  signal?.throwIfAborted();
  const request = new XMLHttpRequest();
  const abort = () => request.abort();
  let watchdog = setTimeout(abort, STALL_MS);
  signal?.addEventListener("abort", abort);
  request.open(body instanceof Blob ? "PUT" : "POST", url);
  request.responseType = "json";
  request.setRequestHeader("Accept", "application/json");
  request.upload.onprogress = ({ loaded }) => {
    clearTimeout(watchdog);
    watchdog = setTimeout(abort, STALL_MS);
    onProgress(loaded);
  };
  return new Promise((resolve, reject) => {
    request.onloadend = () => {
      clearTimeout(watchdog);
      signal?.removeEventListener("abort", abort);
      if (request.status === 200 && request.response) return resolve(request.response);
      onProgress(0);
      reject(signal?.reason ?? new Refusal(request.status, request.response));
    };
    request.send(body);
  });
}

/**
 * Repeats `attempt` after a passing failure, for half a minute. No attempt begins after `signal` has fired.
 * @param {() => Promise<any>} attempt
 * @param {AbortSignal | undefined} signal
 * @returns {Promise<any>}
 */
export async function retry(attempt, signal) {
  for (let tries = 1; ; tries++) {
    signal?.throwIfAborted();
    try {
      return await attempt();
    } catch (error) {
      if (!(error instanceof Refusal && error.isPassing) || tries === TRIES) throw error;
      signal?.throwIfAborted();
      await new Promise((resolve) => {
        setTimeout(resolve, PAUSE_MS * 2 ** (tries - 1));
        signal?.addEventListener("abort", resolve, { once: true });
      });
    }
  }
}

/**
 * Puts a file or posts a form, with retries.
 * @param {string} url
 * @param {Blob | URLSearchParams} body
 * @param {AbortSignal} [signal]
 * @param {(sent: number) => void} [onProgress]
 * @returns {Promise<any>}
 */
export function send(url, body, signal, onProgress) {
  return retry(() => sendOnce(url, body, signal, onProgress), signal);
}

/**
 * Runs a form's action of this page.
 * @param {string} action
 * @param {Record<string, string> | string[][]} fields
 * @param {AbortSignal} [signal]
 * @returns {Promise<any>}
 */
export function act(action, fields, signal) {
  const form = new URLSearchParams(fields);
  form.set("_action", action);
  return send(location.href, form, signal);
}

/**
 * @param {string} id
 * @returns {HTMLElement}
 */
export function byId(id) {
  const element = document.getElementById(id);
  if (!element) throw new Error(`the page has no ${id}`);
  return element;
}

/**
 * @param {number} count
 * @param {string} noun
 * @returns {string}
 */
export function counted(count, noun) {
  return `${count.toLocaleString("en")} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Prints bytes as the server's pages do.
 * @param {number} bytes
 * @returns {string}
 */
export function size(bytes) {
  const power = Math.floor(Math.log2(Math.max(bytes, 1)) / 10);
  return power ? `${(bytes / 1024 ** power).toFixed(1)} ${"KMGTPE"[power - 1]}iB` : `${Math.round(bytes)} B`;
}

/**
 * @param {unknown} error
 * @returns {string}
 */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}
