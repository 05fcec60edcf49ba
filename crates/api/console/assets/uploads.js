// The queue of uploads and its panel. Files come from the two buttons, or are dropped on the page.

import { announce } from "./console.js";
import { Refusal, byId, counted, messageOf, size } from "./requests.js";
import { reloadListing } from "./selection.js";
import { LANES, Transfer } from "./transfer.js";

const DRAW_PAUSE_MS = 300;
const FAILURES_SHOWN = 10;
const EXISTS = 412;
const SIGNED_OUT = 401;

const panel = byId("uploads");
const folder = decodeURIComponent(panel.dataset.folder ?? "");
/** @type {Transfer[]} */
const queue = [];
/** @type {Set<Transfer>} */
const running = new Set();
/** @type {Map<Transfer, unknown>} */
const failed = new Map();
let round = newRound();

/** @returns {{stop: AbortController, began: number, files: number, bytes: number, doneFiles: number, doneBytes: number}} */
function newRound() {
  return { stop: new AbortController(), began: performance.now(), files: 0, bytes: 0, doneFiles: 0, doneBytes: 0 };
}

/**
 * @param {unknown} error
 * @param {number} status
 * @returns {boolean}
 */
function hasStatus(error, status) {
  return error instanceof Refusal && error.status === status;
}

/**
 * @param {Transfer[]} transfers
 * @returns {void}
 */
function enqueue(transfers) {
  if (running.size === 0) round = newRound();
  if (round.stop.signal.aborted) round.stop = new AbortController();
  for (const transfer of transfers) {
    failed.delete(transfer);
    queue.push(transfer);
    round.files += 1;
    round.bytes += transfer.file.size;
  }
  panel.hidden = false;
  advance();
  draw();
}

/** @returns {void} */
function advance() {
  for (let next; running.size < LANES && (next = queue.shift()); ) void run(next);
  if (running.size > 0) return;
  draw();
  announce(byId("uploads-title").textContent ?? "");
  // Without a login, the reload would leave the page, and its list of failures with it.
  if (![...failed.values()].some((error) => hasStatus(error, SIGNED_OUT))) void reloadListing();
}

/**
 * @param {Transfer} transfer
 * @returns {Promise<void>}
 */
async function run(transfer) {
  const { signal } = round.stop;
  running.add(transfer);
  try {
    await transfer.run(signal);
    round.doneFiles += 1;
    round.doneBytes += transfer.file.size;
  } catch (error) {
    const isGone = hasStatus(error, 404);
    if (signal.aborted || isGone) transfer.abandon();
    // The files that wait would fail alike, each after its retries.
    const isGeneral = isGone || hasStatus(error, SIGNED_OUT) || hasStatus(error, 0);
    for (const each of signal.aborted ? [] : [transfer, ...(isGeneral ? queue.splice(0) : [])]) {
      failed.set(each, error);
      round.bytes -= each.file.size;
    }
  }
  running.delete(transfer);
  advance();
}

/**
 * @param {boolean} exists Whether to return the files whose names are taken, or the other failures.
 * @returns {Transfer[]}
 */
function failures(exists) {
  return [...failed].filter(([, error]) => hasStatus(error, EXISTS) === exists).map(([transfer]) => transfer);
}

/**
 * @param {Transfer} transfer
 * @returns {HTMLElement}
 */
function row(transfer) {
  const [item, name, state] = ["li", "span", "span"].map((tag) => document.createElement(tag));
  const error = failed.get(transfer);
  name.textContent = transfer.name;
  if (!error) state.textContent = `${size(transfer.sent)} of ${size(transfer.file.size)}`;
  else if (hasStatus(error, EXISTS)) state.textContent = "An object with this name exists. It was kept.";
  else if (hasStatus(error, SIGNED_OUT)) state.textContent = "Your login has ended. Sign in in another tab, and try again here.";
  else state.textContent = messageOf(error);
  item.classList.toggle("failed", Boolean(error));
  item.append(name, state);
  return item;
}

/**
 * @param {number} sent
 * @returns {string}
 */
function pace(sent) {
  const seconds = (performance.now() - round.began) / 1000;
  if (seconds < 2 || sent === 0) return "";
  const left = Math.ceil(((round.bytes - sent) / sent) * seconds);
  return `, ${size(sent / seconds)}/s, ${left < 120 ? counted(left, "second") : counted(Math.round(left / 60), "minute")} left`;
}

/** @returns {void} */
function draw() {
  const isBusy = running.size > 0;
  const sent = [...running].reduce((sum, transfer) => sum + transfer.sent, round.doneBytes);
  const done = counted(round.doneFiles, "file");
  const rest = failed.size > 0 ? `; ${counted(failed.size, "file")} not uploaded` : "";
  const ended = round.stop.signal.aborted ? `Cancelled after ${done}` : `Uploaded ${done}`;
  byId("uploads-title").textContent = isBusy ? `Uploading: ${round.doneFiles} of ${counted(round.files, "file")} done` : ended + rest;
  byId("uploads-detail").textContent = isBusy ? `${size(sent)} of ${size(round.bytes)}${pace(sent)}. Keep this page open.` : size(sent);
  Object.assign(byId("uploads-bar"), { max: round.bytes || 1, value: sent, hidden: !isBusy });
  byId("uploads-files").replaceChildren(...[...running, ...[...failed.keys()].slice(0, FAILURES_SHOWN)].map(row));
  byId("uploads-replace").textContent = `Replace ${counted(failures(true).length, "object")}`;
  byId("uploads-replace").hidden = isBusy || failures(true).length === 0;
  byId("uploads-retry").hidden = isBusy || failures(false).length === 0;
  byId("uploads-cancel").hidden = !isBusy;
  byId("uploads-close").hidden = isBusy;
}

/**
 * @param {string} name
 * @param {Blob} file
 * @returns {Transfer}
 */
function transferOf(name, file) {
  return new Transfer(panel.dataset.url ?? "", folder, name, file, "replace" in panel.dataset);
}

/**
 * The files below a dropped entry. An empty folder becomes an empty object.
 * @param {FileSystemEntry} entry
 * @returns {Promise<Transfer[]>}
 */
async function walk(entry) {
  const name = entry.fullPath.slice(1);
  try {
    if (entry.isFile) return [transferOf(name, await new Promise((...ends) => /** @type {FileSystemFileEntry} */ (entry).file(...ends)))];
    const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
    /** @type {Transfer[][]} */
    const found = [];
    // Each call gives the next hundred.
    for (let some; (some = await new Promise((...ends) => reader.readEntries(...ends))).length > 0; ) {
      found.push(...(await Promise.all(some.map(walk))));
    }
    return found.length > 0 ? found.flat() : [transferOf(`${name}/`, new Blob())];
  } catch (error) {
    const unreadable = transferOf(name, new Blob());
    unreadable.run = () => Promise.reject(new Error(`The browser cannot read this: ${messageOf(error)}`));
    return [unreadable];
  }
}

for (const button of document.querySelectorAll("[data-choose]")) {
  const input = /** @type {HTMLInputElement} */ (byId(button.getAttribute("data-choose") ?? ""));
  button.addEventListener("click", () => input.click());
  input.addEventListener("change", () => {
    enqueue([...(input.files ?? [])].map((file) => transferOf(file.webkitRelativePath || file.name, file)));
    input.value = "";
  });
}

addEventListener("dragover", (event) => {
  if (!event.dataTransfer?.types.includes("Files")) return;
  event.preventDefault();
  byId("drop").hidden = false;
});
addEventListener("dragleave", ({ relatedTarget }) => void (byId("drop").hidden ||= relatedTarget === null));
addEventListener("drop", async (event) => {
  byId("drop").hidden = true;
  const items = [...(event.dataTransfer?.items ?? [])].filter((item) => item.kind === "file");
  if (items.length === 0) return;
  event.preventDefault();
  // The items are valid only until the first wait.
  const found = items.map((item) => {
    const [entry, file] = [item.webkitGetAsEntry(), item.getAsFile()];
    return entry ? walk(entry) : file ? [transferOf(file.name, file)] : [];
  });
  enqueue((await Promise.all(found)).flat());
});

byId("uploads-retry").addEventListener("click", () => enqueue(failures(false)));
byId("uploads-replace").addEventListener("click", () => enqueue(failures(true).map((transfer) => Object.assign(transfer, { replaces: true }))));
byId("uploads-cancel").addEventListener("click", () => {
  queue.splice(0).forEach((transfer) => transfer.abandon());
  round.stop.abort();
});
byId("uploads-close").addEventListener("click", () => {
  failed.forEach((_, transfer) => transfer.abandon());
  failed.clear();
  panel.hidden = true;
});
addEventListener("beforeunload", (event) => running.size > 0 && event.preventDefault());
addEventListener("pagehide", () => [...running, ...failed.keys()].forEach((transfer) => transfer.abandon()));
setInterval(() => running.size > 0 && draw(), DRAW_PAUSE_MS);
