// The selected rows of the object list: their size, and deleting or undeleting them in steps.

import { refresh } from "./console.js";
import { listNames, report } from "./outcome.js";
import { act, byId, counted, messageOf, size } from "./requests.js";
import { continueScan, isScanning, stopScan } from "./scan.js";

const working = /** @type {HTMLDialogElement} */ (byId("working"));
let measuring = new AbortController();
/** Counts the openings of `working`, so that a later change does not revive a stopped one. */
let openings = 0;

/** @returns {HTMLInputElement[]} */
function boxes() {
  return [...byId("listing").querySelectorAll("input")].filter((box) => box.form === byId("selection"));
}

/** @returns {HTMLInputElement[]} The ticked boxes, objects first, as the server counts them. */
function selected() {
  const ticked = boxes().filter((box) => box.checked);
  return ["object", "folder"].flatMap((kind) => ticked.filter((box) => box.name === kind));
}

/** @returns {Promise<void>} */
async function showSelection() {
  const ticked = selected();
  const all = document.getElementById("select-all");
  const isWhole = ticked.length > 0 && ticked.length === boxes().length;
  if (all) Object.assign(all, { checked: isWhole, indeterminate: ticked.length > 0 && !isWhole });
  byId("selection").hidden = ticked.length === 0;
  byId("tools").hidden = byId("views").hidden = ticked.length > 0;
  byId("selection-count").textContent = `${ticked.length} selected`;
  document.getElementById("rename")?.toggleAttribute("hidden", ticked.length > 1);
  const doomed = document.getElementById("doomed");
  if (doomed) listNames(doomed, ticked.map((box) => box.dataset.name ?? ""));
  /** @type {(text: string) => void} */
  const say = (text) => document.querySelectorAll("#selection-size, #doomed-size").forEach((it) => (it.textContent = text));
  measuring.abort();
  const { signal } = (measuring = new AbortController());
  const folders = ticked.filter((box) => box.name === "folder").map((box) => [box.name, box.value]);
  let inside = { objects: 0, bytes: 0, is_partial: false };
  if (folders.length > 0) {
    say("Counting…");
    inside = await act("MeasureFolders", folders, signal).catch(() => null);
    if (!inside) return signal.aborted ? undefined : say("");
  }
  const objects = inside.objects + ticked.length - folders.length;
  const bytes = ticked.reduce((sum, box) => sum + Number(box.dataset.size), inside.bytes);
  if (objects === 0) return say("No current objects.");
  say(`${inside.is_partial ? "At least " : ""}${counted(objects, "object")}, ${size(bytes)}.`);
}

/**
 * Loads the list again. Its rows may move, so the ticks go by key.
 * @returns {Promise<void>}
 */
export async function reloadListing() {
  const kept = new Set(selected().map((box) => box.name + box.value));
  stopScan();
  const isFresh = await refresh("#listing, #views").then(() => true, () => false);
  byId("stale").hidden = isFresh;
  for (const box of boxes()) box.checked = kept.has(box.name + box.value);
  if (selected().length === 0) void continueScan();
  await showSelection();
}

/**
 * Unticks all rows, and loads the list again.
 * @returns {Promise<void>}
 */
export function clearSelection() {
  for (const box of boxes()) box.checked = false;
  return reloadListing();
}

/**
 * Sends the selection until the server has finished all of it, or the user stops.
 * @param {string} action
 * @param {string} verb Without its final "e".
 * @param {boolean} withVersions
 * @returns {Promise<void>}
 */
async function change(action, verb, withVersions) {
  const rest = selected().map((box) => [box.name, box.value]);
  const total = { changed: 0, failed: 0, failure: "" };
  const summary = () => `${verb}ed ${counted(total.changed, withVersions ? "version" : "object")}.`;
  byId("working-title").textContent = `${verb}ing`;
  byId("working-text").textContent = "";
  working.showModal();
  const opening = ++openings;
  const isWanted = () => working.open && opening === openings;
  try {
    for (let after = { key: "", version: "" }; rest.length > 0 && isWanted(); ) {
      const place = [["after", encodeURIComponent(after.key)], ["after_version", after.version]];
      const step = await act(action, [...rest, ...place, ["versions", withVersions ? "1" : ""]]);
      rest.splice(0, step.finished);
      after = step.after;
      total.changed += step.changed;
      total.failed += step.failed;
      total.failure ||= step.failure ?? "";
      if (isWanted()) byId("working-text").textContent = summary();
    }
  } catch (error) {
    total.failure = messageOf(error);
  }
  await clearSelection();
  if (isWanted()) working.close();
  const kept = total.failed > 0 ? `${counted(total.failed, "object")} stayed unchanged. The first:` : rest.length > 0 ? "The rest is unchanged." : "";
  report(`${summary()} ${kept} ${total.failure}`.trim(), kept !== "");
}

byId("listing").addEventListener("change", ({ target }) => {
  if (target instanceof HTMLInputElement && target.id === "select-all") for (const box of boxes()) box.checked = target.checked;
  // A scan would push ticked rows off the page.
  stopScan();
  void showSelection();
});

byId("listing").addEventListener("click", ({ target }) => {
  if (!(target instanceof Element && target.id === "scan-toggle")) return;
  if (isScanning()) return stopScan();
  for (const box of boxes()) box.checked = false;
  void showSelection();
  void continueScan();
});

// A download leaves the page as it is, so its form may be sent again.
byId("selection").addEventListener("submit", (event) => event.stopPropagation());

document.getElementById("DeleteObjects")?.addEventListener("submit", (event) => {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  const withVersions = new FormData(form).get("versions") === "on";
  form.reset();
  form.closest("dialog")?.close();
  void change("DeleteObjects", "Delet", withVersions);
});
document.getElementById("selection-undelete")?.addEventListener("click", () => void change("UndeleteObjects", "Undelet", false));

// Browsers restore ticks when the user comes back.
addEventListener("pageshow", () => {
  void showSelection();
  if (selected().length === 0) void continueScan();
});
