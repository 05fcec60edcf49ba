// One run of copies or moves: its requests and its figures. The server's part, and the rules that keep data safe, are in `copying/mod.rs`.

import { Refusal, messageOf, send } from "./requests.js";

const LANES = 4;
const LEFT_OUT_LISTED = 1000;
/** Above this size, a copy that did not end in one request is tried again in parts. */
const LARGE_BYTES = 64 << 20;

/** @typedef {{from: string, to: string, name: string, to_name: string, size: number | null, refusal: string | null, etag?: string}} Pair */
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

export class CopyRun {
  done = 0;
  unchanged = 0;
  skipped = 0;
  failed = 0;
  bytes = 0;
  /** @type {string[]} The first objects that failed or were skipped, each with its reason. */
  leftOut = [];
  /** Requests that have left are awaited, so that the figures are exact. */
  stop = new AbortController();
  /** @type {Set<URLSearchParams>} The forms that would cancel the unfinished uploads. */
  #uploads = new Set();

  /**
   * @param {{action: string, url: string, targetUrl: string, bucket: string, fields: string[][]}} order `fields` are those of the plan.
   * @param {(taken: Pair[], isLast: boolean) => Promise<boolean>} mayReplace
   */
  constructor(order, mayReplace) {
    this.order = order;
    this.mayReplace = mayReplace;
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
        if (step.state === "Exists") taken.push({ ...pair, etag: step.etag });
        else if (step.state === "Unchanged") this.unchanged += 1;
        else this.done += 1;
      } catch (error) {
        if (error === this.stop.signal.reason) throw error;
        const isUnknown = error instanceof Refusal && error.isPassing;
        this.failed += 1;
        this.#note(pair, `${messageOf(error)}${isUnknown ? " It may be in its old place, its new one, or both." : ""}`);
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
    const { action, url, bucket } = this.order;
    const fields = { _action: action, from: encodeURIComponent(pair.from), to_bucket: bucket, to: encodeURIComponent(pair.to), replace: pair.etag ?? "" };
    /** @type {(more: Record<string, string>) => Promise<any>} */
    const post = (more) => send(url, new URLSearchParams({ ...fields, ...more }));
    const first = await post({}).catch((error) => {
      // A copy that rewrites its bytes can outlast a proxy's patience.
      const isSlow = error instanceof Refusal && [0, 504].includes(error.status) && (pair.size ?? Infinity) > LARGE_BYTES;
      return isSlow ? post({ in_parts: "1" }) : Promise.reject(error);
    });
    if (first.state !== "Begun") {
      this.bytes += first.size ?? 0;
      return first;
    }
    const { upload, seen, size, parts } = first;
    const cancel = new URLSearchParams({ _action: "CancelUpload", key: fields.to, upload });
    const etags = Array.from({ length: parts }, () => "");
    this.#uploads.add(cancel);
    try {
      await inLanes([...etags.keys()], async (index) => {
        this.stop.signal.throwIfAborted();
        etags[index] = (await post({ upload, seen, part: `${index + 1}` })).etag;
        this.bytes += size / parts;
      });
      return await post({ upload, seen, etags: etags.join(" ") });
    } catch (error) {
      await send(this.order.targetUrl, cancel).catch(() => null);
      throw error;
    } finally {
      this.#uploads.delete(cancel);
    }
  }
}
