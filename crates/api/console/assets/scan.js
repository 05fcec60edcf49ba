// Goes on with a search or a sort that the page has only begun, and merges the rows of each step into the page.

import { localTime } from "./console.js";
import { byId, messageOf } from "./requests.js";

/** After so many steps the scan waits for its user, so that a forgotten tab does not list a bucket for hours. */
const STEPS_UNASKED = 400;
const STEP_WAIT_MS = 60_000;
/** @type {AbortController | null} */
let running = null;

/** @returns {boolean} */
function isPartial() {
  return document.getElementById("scan")?.dataset.after !== undefined;
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<Document>}
 */
async function fetchStep(signal) {
  const { after = "", keys = "", matches = "" } = byId("scan").dataset;
  const reply = await fetch(location.href, {
    method: "POST",
    body: new URLSearchParams({ _action: "ScanObjects", after, keys, matches }),
    headers: { Accept: "application/json" },
    signal: AbortSignal.any([signal, AbortSignal.timeout(STEP_WAIT_MS)]),
  });
  if (reply.ok) return new DOMParser().parseFromString(await reply.text(), "text/html");
  const problem = await reply.json().catch(() => null);
  throw new Error(problem?.message ?? `The server or a proxy answered with status ${reply.status}.`);
}

/**
 * Keeps the rows that are nearest to the page's boundary, as the server does within a step.
 * @param {Document} step
 * @returns {HTMLTableRowElement[]} In the order of the pages.
 */
function mergeRows(step) {
  const view = byId("scan").dataset;
  const body = byId("rows").querySelector("tbody");
  if (!body) return [];
  for (const time of step.querySelectorAll("time")) time.textContent = localTime(new Date((time.title = time.dateTime)));
  const all = [...body.rows, ...(step.querySelector("tbody")?.rows ?? [])];
  all.sort((one, other) => ((one.dataset.rank ?? "") < (other.dataset.rank ?? "") ? -1 : 1));
  if ("descending" in view) all.reverse();
  const kept = "backwards" in view ? all.slice(-Number(view.rows)) : all.slice(0, Number(view.rows));
  const shown = ["folder", "object"].flatMap((kind) => kept.filter((row) => row.classList.contains(kind)));
  if (shown.some((row, index) => row !== body.rows[index])) body.replaceChildren(...shown);
  byId("rows").hidden = kept.length === 0;
  return kept;
}

/**
 * Aims a link to a neighbouring page at a merged row. The server knew only the rows of the last step.
 * @param {string} side
 * @param {HTMLElement | undefined} row
 * @returns {void}
 */
function aim(side, row) {
  const link = document.getElementById(`page-${side}`);
  if (!(link instanceof HTMLAnchorElement) || !row) return;
  const target = new URL(link.href);
  target.searchParams.set(side, decodeURIComponent(row.dataset.key ?? ""));
  target.searchParams.set("at", (row.dataset.rank ?? "").split(" ")[0]);
  link.href = target.href;
}

/**
 * @param {Document} step
 * @returns {void}
 */
function show(step) {
  const [status, text, end] = ["scan", "scan-text", "listing-end"].map((id) => step.getElementById(id));
  if (!status || !text || !end) throw new Error("The answer is not a list of objects.");
  const rows = mergeRows(step);
  byId("listing-end").replaceWith(end);
  aim("before", rows[0]);
  aim("after", rows.at(-1));
  if (status.dataset.after === undefined) return byId("scan").replaceWith(status);
  // The button stays in its place, so that a click or the focus is not lost.
  Object.assign(byId("scan").dataset, status.dataset);
  byId("scan-text").replaceChildren(...text.childNodes);
}

/** @returns {void} */
function drawControls() {
  if (!isPartial()) return;
  byId("scan-toggle").textContent = running ? "Stop" : "Continue";
  byId("scan-bar").hidden = !running;
}

/** @returns {void} */
export function stopScan() {
  running?.abort();
  running = null;
  drawControls();
}

/** @returns {Promise<void>} */
export async function continueScan() {
  if (running || !isPartial()) return;
  const { signal } = (running = new AbortController());
  byId("scan-error").hidden = true;
  drawControls();
  try {
    for (let steps = 0; steps < STEPS_UNASKED && isPartial(); steps++) {
      const step = await fetchStep(signal);
      signal.throwIfAborted();
      show(step);
    }
  } catch (error) {
    if (!signal.aborted) Object.assign(byId("scan-error"), { hidden: false, textContent: `This stopped early. ${messageOf(error)}` });
  }
  if (!signal.aborted) stopScan();
}

/** @returns {boolean} */
export function isScanning() {
  return running !== null;
}
