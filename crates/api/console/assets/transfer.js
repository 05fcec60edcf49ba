// Uploads one file, whole or in parts. The browser reads each body from the disk as it sends it.

import { act, send } from "./requests.js";

/** Browsers open six connections to a host. Pages get the rest. */
export const LANES = 4;
const PART_BYTES = 16 * 2 ** 20;
const PARTS_MAX = 10_000;
const CRC_TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit++) value = (value >>> 1) ^ (value & 1 ? 0xedb88320 : 0);
  return value;
});

let freeLanes = LANES;
/** @type {(() => void)[]} */
const waiting = [];

/**
 * @template T
 * @param {() => Promise<T>} work
 * @returns {Promise<T>}
 */
async function inLane(work) {
  if (freeLanes > 0) freeLanes--;
  else await new Promise((resolve) => waiting.push(() => resolve(null)));
  try {
    return await work();
  } finally {
    const next = waiting.shift();
    if (next) next();
    else freeLanes++;
  }
}

/**
 * @param {number} crc
 * @param {Uint8Array} bytes
 * @returns {number}
 */
function extend(crc, bytes) {
  for (let at = 0; at < bytes.length; at++) crc = CRC_TABLE[(crc ^ bytes[at]) & 255] ^ (crc >>> 8);
  return crc;
}

/**
 * The checksum as S3 takes it.
 * @param {Blob} blob
 * @returns {Promise<string>}
 */
async function crc32(blob) {
  const reader = blob.stream().getReader();
  let crc = -1;
  try {
    for (let piece = await reader.read(); !piece.done; piece = await reader.read()) crc = extend(crc, piece.value);
  } catch {
    throw new Error("The file cannot be read. It may have changed since you chose it.");
  }
  return btoa(String.fromCharCode(...[24, 16, 8, 0].map((shift) => (~crc >>> shift) & 255)));
}

/** The upload of one file. After a failure, `run` continues with the parts that are missing. */
export class Transfer {
  /**
   * @param {string} url
   * @param {string} folder
   * @param {string} name
   * @param {Blob} file
   * @param {boolean} replaces
   */
  constructor(url, folder, name, file, replaces) {
    this.url = url;
    this.key = folder + name;
    this.name = name;
    this.file = file;
    this.replaces = replaces;
    this.upload = "";
    /** @type {string[]} */
    this.etags = [];
    /** @type {number[]} The bytes of each part that have left. */
    this.progress = [];
  }

  /** @returns {number} */
  get sent() {
    return this.progress.reduce((sum, bytes) => sum + bytes, 0);
  }

  /**
   * @param {AbortSignal} signal
   * @returns {Promise<void>}
   */
  async run(signal) {
    const { file } = this;
    const replace = this.replaces ? "1" : "";
    if (file.size <= PART_BYTES) return void (await this.put(0, file, { replace }, signal));
    const key = encodeURIComponent(this.key);
    this.upload ||= (await act("BeginUpload", { key, replace, type: file.type }, signal)).upload;
    const partBytes = Math.max(PART_BYTES, Math.ceil(file.size / PARTS_MAX));
    const missing = [...Array(Math.ceil(file.size / partBytes)).keys()].filter((index) => !this.etags[index]);
    /** @type {unknown[]} */
    const errors = [];
    const sendParts = async () => {
      for (let index; errors.length === 0 && (index = missing.shift()) !== undefined; ) {
        const part = file.slice(index * partBytes, (index + 1) * partBytes);
        this.etags[index] = await this.put(index, part, { upload: this.upload, part: `${index + 1}` }, signal);
      }
    };
    await Promise.all(Array.from({ length: LANES }, () => sendParts().catch((error) => errors.push(error))));
    if (errors.length > 0) throw errors[0];
    await act("FinishUpload", { key, replace, upload: this.upload, etags: this.etags.join(" ") }, signal);
    this.upload = "";
  }

  /**
   * @param {number} index
   * @param {Blob} body
   * @param {Record<string, string>} fields
   * @param {AbortSignal} signal
   * @returns {Promise<string>} The ETag.
   */
  put(index, body, fields, signal) {
    return inLane(async () => {
      signal.throwIfAborted();
      const query = new URLSearchParams({ key: this.key, crc32: await crc32(body), ...fields });
      return (await send(`${this.url}?${query}`, body, signal, (sent) => (this.progress[index] = sent))).etag;
    });
  }

  /**
   * Frees the parts on the server. This also works while the page closes.
   * @returns {void}
   */
  abandon() {
    const fields = { _action: "CancelUpload", key: encodeURIComponent(this.key), upload: this.upload };
    if (this.upload) navigator.sendBeacon(location.href, new URLSearchParams(fields));
    [this.upload, this.etags, this.progress] = ["", [], []];
  }
}
