// One run of copies or moves: its requests and its figures. The server's part, and the rules that keep data safe, are in `copying/mod.rs`.

import { Refusal, messageOf, retry, send, sendOnce } from "./requests.js";

const LANES = 4;
const LEFT_OUT_LISTED = 1000;
/** Above this size, a copy that did not end in one request is tried again in parts. */
const LARGE_BYTES = 64 << 20;
/** The statuses with which a request ends that has outlasted the patience of the browser or of a proxy. */
const TOO_SLOW = [0, 408, 502, 504];
/** After Stop, the requests that have left get so long to end. */
const STOP_WAIT_MS = 15_000;

/** @typedef {{from: string, to: string, name: string, to_name: string, size: number | null, refusal: string | null, etag?: string, version?: string}} Pair */
/** @typedef {{pairs: Pair[], item: number, after: string, is_last: boolean}} Plan */

/**
 * Calls `work` for each item, a few at a time, until one fails. It ends only when no call is running.
 * @template T
 * @param {T[]} items
 * @param {(item: T) => Promise<void>} work
 * @returns {Promise<void>}
 */
async function inLanes(items, work) {
  const rest = [...items].reverse();
  const lane = async () => {
    try {
      for (let item; (item = rest.pop()) !== undefined; ) await work(item);
    } finally {
      rest.length = 0;
    }
  };
  const ends = await Promise.allSettled(Array.from({ length: LANES }, lane));
  for (const end of ends) if (end.status === "rejected") throw end.reason;
}

/**
 * Whether the server has refused a request for certain. A proxy's error or a timeout proves nothing.
 * @param {unknown} error
 * @returns {boolean}
 */
function provesNoWrite(error) {
  if (!(error instanceof Refusal)) return false;
  if (error.isPassing) return error.status === 429;
  return error.code !== "" || (error.status >= 400 && error.status < 500);
}

export class CopyRun {
  done = 0;
  unchanged = 0;
  skipped = 0;
  failed = 0;
  /** The objects that may have been copied, or not. */
  unknown = 0;
  bytes = 0;
  /** @type {string[]} The first objects that failed, were skipped or are unknown, each with its reason. */
  leftOut = [];
  /** Requests that have left are awaited for a while, so that the figures are exact. */
  stop = new AbortController();
  /** Ends that wait. */
  #abandon = new AbortController();
  /** @type {WeakSet<Pair>} The pairs with a write whose answer was lost. Later answers may only reflect that write. */
  #inDoubt = new WeakSet();
  /** @type {Set<URLSearchParams>} The forms that would cancel the unfinished uploads. */
  #uploads = new Set();

  /**
   * @param {{action: string, url: string, targetUrl: string, bucket: string, fields: string[][], sizes: Map<string, number>}} order
   *   `fields` are those of the plan. `sizes` are those of the selected objects, which the plan does not know.
   * @param {(taken: Pair[], isLast: boolean) => Promise<boolean>} mayReplace
   */
  constructor(order, mayReplace) {
    this.order = order;
    this.mayReplace = mayReplace;
    this.stop.signal.addEventListener("abort", () => setTimeout(() => this.#abandon.abort(), STOP_WAIT_MS));
  }

  /**
   * @param {Plan} [last]
   * @returns {Promise<Plan>}
   */
  plan(last) {
    const place = [["item", `${last?.item ?? 0}`], ["after", encodeURIComponent(last?.after ?? "")]];
    const fields = [["_action", "PlanCopies"], ["to_bucket", this.order.bucket], ...this.order.fields, ...place];
    return send(this.order.url, new URLSearchParams(fields), this.stop.signal);
  }

  /**
   * Throws if it ends before the last object.
   * @param {Plan} first
   * @returns {Promise<void>}
   */
  async run(first) {
    for (let plan = first; ; plan = await this.plan(plan)) {
      const taken = await this.#transferAll(plan.pairs);
      const replaces = taken.length > 0 && (await this.mayReplace(taken, plan.is_last));
      for (const pair of replaces ? await this.#transferAll(taken) : taken) {
        this.skipped += 1;
        this.#note(pair, replaces ? "The object at its target has changed since you were asked. Both were kept." : "Its name is taken at the target. Both were kept.");
      }
      if (plan.is_last) return;
    }
  }

  /** @returns {void} */
  cancelUploads() {
    for (const form of this.#uploads) navigator.sendBeacon(this.order.targetUrl, form);
  }

  /**
   * @param {Pair} pair
   * @param {string} reason
   * @returns {void}
   */
  #note(pair, reason) {
    if (this.leftOut.length < LEFT_OUT_LISTED) this.leftOut.push(`${pair.name}: ${reason}`);
  }

  /**
   * @param {Pair} pair
   * @param {unknown} error
   * @returns {void}
   */
  #noteUnknown(pair, error) {
    // A missing source or a changed target is just what the lost write would leave.
    const cause = error instanceof Refusal && ![404, 412].includes(error.status) ? `${error.message} ` : "";
    this.unknown += 1;
    this.#note(pair, `${cause}An answer was lost, so this may have succeeded. Check ${this.order.bucket}/${pair.to_name}.`);
  }

  /**
   * @param {Pair} pair
   * @param {Record<string, string>} more
   * @returns {Promise<any>}
   */
  #post(pair, more) {
    const { action, url, bucket } = this.order;
    const keys = { from: encodeURIComponent(pair.from), to: encodeURIComponent(pair.to) };
    const fields = { _action: action, ...keys, to_bucket: bucket, replace: pair.etag ?? "", version: pair.version ?? "" };
    return sendOnce(url, new URLSearchParams({ ...fields, ...more }), this.#abandon.signal);
  }

  /**
   * Posts a request that may write the target.
   * @param {Pair} pair
   * @param {Record<string, string>} more
   * @returns {Promise<any>}
   */
  async #write(pair, more) {
    try {
      return await this.#post(pair, more);
    } catch (error) {
      if (!provesNoWrite(error)) this.#inDoubt.add(pair);
      throw error;
    }
  }

  /**
   * Copies the object, or begins its upload.
   * @param {Pair} pair
   * @returns {Promise<any>}
   */
  #begin(pair) {
    const isLarge = (pair.size ?? this.order.sizes.get(pair.from) ?? 0) > LARGE_BYTES;
    let inParts = false;
    const attempt = async () => {
      try {
        return await this.#write(pair, inParts ? { in_parts: "1" } : {});
      } catch (error) {
        // A copy that rewrites its bytes would take as long again.
        inParts ||= isLarge && error instanceof Refusal && TOO_SLOW.includes(error.status);
        throw error;
      }
    };
    return retry(attempt, this.stop.signal);
  }

  /**
   * @param {Pair[]} pairs
   * @returns {Promise<Pair[]>} Those whose targets exist, with the ETags of these.
   */
  async #transferAll(pairs) {
    /** @type {Pair[]} */
    const taken = [];
    await inLanes(pairs, async (pair) => {
      this.stop.signal.throwIfAborted();
      try {
        if (pair.refusal) throw new Error(pair.refusal);
        const step = await this.#transfer(pair);
        if (step.state === "Exists" && this.#inDoubt.has(pair)) this.#noteUnknown(pair, null);
        else if (step.state === "Exists") taken.push({ ...pair, etag: step.etag });
        else if (step.state === "Unchanged") this.unchanged += 1;
        else this.done += 1;
      } catch (error) {
        const isStopped = [this.stop, this.#abandon].some(({ signal }) => error === signal.reason);
        const isCopied = error instanceof Refusal && error.code === "SourceKept";
        if (this.#inDoubt.has(pair) && !isCopied) {
          this.#noteUnknown(pair, error);
        } else if (!isStopped) {
          this.failed += 1;
          this.#note(pair, messageOf(error));
        }
        if (isStopped) throw error;
        // All further objects would fail alike.
        if (error instanceof Refusal && [0, 401].includes(error.status)) throw error;
      }
    });
    return taken.sort((one, other) => (one.from < other.from ? -1 : 1));
  }

  /**
   * @param {Pair} pair
   * @returns {Promise<any>}
   */
  async #transfer(pair) {
    const first = await this.#begin(pair);
    if (first.state !== "Begun") {
      this.bytes += first.size ?? 0;
      return first;
    }
    const { upload, seen, size, parts } = first;
    const cancel = new URLSearchParams({ _action: "CancelUpload", key: encodeURIComponent(pair.to), upload });
    const etags = Array.from({ length: parts }, () => "");
    this.#uploads.add(cancel);
    try {
      await inLanes([...etags.keys()], async (index) => {
        etags[index] = (await retry(() => this.#post(pair, { upload, seen, part: `${index + 1}` }), this.stop.signal)).etag;
        this.bytes += size / parts;
      });
      return await retry(() => this.#write(pair, { upload, seen, etags: etags.join(" ") }), this.stop.signal);
    } catch (error) {
      await send(this.order.targetUrl, cancel, this.#abandon.signal).catch(() => navigator.sendBeacon(this.order.targetUrl, cancel));
      throw error;
    } finally {
      this.#uploads.delete(cancel);
    }
  }
}
