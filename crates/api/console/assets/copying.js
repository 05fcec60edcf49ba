// The dialogs that copy, move, rename and restore: the destination, the progress, the question before a replacement, and the report.

import { CopyRun } from "./copies.js";
import { bucketUrl, chosen, offerPlaces, parentOf } from "./destination.js";
import { listNames, report } from "./outcome.js";
import { act, byId, counted, messageOf, size } from "./requests.js";

/** @typedef {{label: string, doing: string, did: string, action: string}} Task */
/** @type {Record<string, Task>} */
const TASKS = {
  copy: { label: "Copy", doing: "Copying", did: "Copied", action: "CopyOneObject" },
  move: { label: "Move", doing: "Moving", did: "Moved", action: "MoveOneObject" },
  rename: { label: "Rename", doing: "Renaming", did: "Renamed", action: "MoveOneObject" },
  restore: { label: "Restore", doing: "Restoring", did: "Restored", action: "CopyOneObject" },
  restoreVersion: { label: "Restore", doing: "Restoring", did: "Restored", action: "RestoreVersion" },
};
const DRAW_PAUSE_MS = 250;

const dialog = /** @type {HTMLDialogElement} */ (byId("destination"));
const progress = /** @type {HTMLDialogElement} */ (byId("copying"));
const nameField = /** @type {HTMLInputElement} */ (byId("destination-name"));
const always = /** @type {HTMLInputElement} */ (byId("copying-always"));
/** The key of the page's own object. The list has none. */
const ownKey = dialog.dataset.key;
let task = TASKS.copy;
/** @type {string[][]} The selection, as fields of a form. */
let items = [];
/** @type {Map<string, number>} The sizes of the selected objects, by key. */
let sizes = new Map();
/** @type {CopyRun | null} The run that waits for its first plan. It has changed nothing yet. */
let planning = null;
/** @type {CopyRun | null} */
let current = null;

/** @returns {void} */
function cancelPlanning() {
  planning?.stop.abort();
  planning = null;
}

/** @returns {string} The name of the only selected item, as a text field holds it. */
function oldName() {
  const key = items.length === 1 ? decodeURIComponent(items[0][1]) : "";
  return key.slice(parentOf(key).length).replace(/\/$/, "").replace(/[\r\n]/g, "");
}

/**
 * @param {Task} wanted
 * @returns {void}
 */
function open(wanted) {
  // A stopped run still needs its task and its selection.
  if (current) return progress.showModal();
  cancelPlanning();
  task = wanted;
  const ticked = [...document.querySelectorAll("input")].filter((box) => box.checked && box.form?.id === "selection");
  items = ownKey ? [["object", ownKey]] : ticked.map((box) => [box.name, box.value]);
  sizes = new Map(ticked.filter((box) => box.name === "object").map((box) => [decodeURIComponent(box.value), Number(box.dataset.size)]));
  if (ownKey) sizes.set(decodeURIComponent(ownKey), Number(dialog.dataset.size));
  const hasPlace = task === TASKS.copy || task === TASKS.move;
  byId("destination-title").textContent = `${task.label} ${items.length === 1 ? oldName() : counted(items.length, "item")}`;
  byId("destination-submit").textContent = task.label;
  byId("destination-error").hidden = true;
  byId("destination-place").hidden = !hasPlace;
  byId("destination-naming").hidden = items.length > 1 || task === TASKS.restore;
  byId("destination-moving").hidden = task.action !== "MoveOneObject";
  byId("destination-restoring").hidden = task !== TASKS.restore;
  nameField.value = oldName();
  nameField.required = task === TASKS.rename;
  dialog.showModal();
  if (hasPlace) void offerPlaces();
  const dot = items[0][0] === "object" ? oldName().lastIndexOf(".") : -1;
  if (task === TASKS.rename) nameField.setSelectionRange(0, dot > 0 ? dot : oldName().length);
}

/**
 * Asks whether to replace the objects at the targets of `taken`. Stopping the run answers no.
 * @param {CopyRun} run
 * @param {import("./copies.js").Pair[]} taken
 * @param {boolean} isLast
 * @returns {Promise<boolean>}
 */
async function ask(run, taken, isLast) {
  const parts = ["copying-question", "copying-keep", "copying-replace"].map(byId);
  const are = taken.length === 1 ? "name is" : "names are";
  byId("copying-taken").textContent = `${taken.length.toLocaleString("en")} ${are} taken in ${run.order.bucket}.`;
  byId("copying-stakes").textContent = task === TASKS.restore ? "A replaced object stays as an older version." : "A replaced object is lost, unless versioning is on in that bucket.";
  listNames(byId("copying-names"), taken.map((pair) => pair.to_name));
  byId("copying-rest").hidden = isLast;
  for (const part of parts) part.hidden = false;
  byId("copying-keep").focus();
  const answer = await new Promise((resolve) => {
    run.stop.signal.onabort = () => resolve(false);
    byId("copying-keep").onclick = () => resolve(false);
    byId("copying-replace").onclick = () => resolve(true);
  });
  for (const part of parts) part.hidden = true;
  return answer;
}

/**
 * @param {CopyRun} run
 * @param {{objects: number, bytes: number} | null} total
 * @returns {void}
 */
function draw(run, total) {
  const handled = run.done + run.unchanged + run.skipped + run.failed + run.unknown;
  const objects = total ? `${run.done.toLocaleString("en")} of ${counted(total.objects, "object")}` : counted(run.done, "object");
  const failed = run.failed > 0 ? ` ${run.failed.toLocaleString("en")} failed.` : "";
  const text = `${task.did} ${objects} so far (${size(run.bytes)}).${failed} ${run.stop.signal.aborted ? "Stopping…" : "Keep this page open."}`;
  if (byId("copying-text").textContent !== text) byId("copying-text").textContent = text;
  // Many small objects count by their number, and a few large ones by their bytes.
  if (total) Object.assign(byId("copying-bar"), { max: 2, value: handled / (total.objects || 1) + (total.bytes ? run.bytes / total.bytes : handled / (total.objects || 1)) });
  else byId("copying-bar").removeAttribute("value");
}

/** @returns {Promise<{objects: number, bytes: number} | null>} Null if the selection is too large to count. */
async function measure() {
  const folders = items.filter(([kind]) => kind === "folder");
  const inside = folders.length > 0 ? await act("MeasureFolders", folders).catch(() => null) : { objects: 0, bytes: 0 };
  if (!inside || inside.is_partial) return null;
  const bytes = [...sizes.values()].reduce((sum, one) => sum + one, inside.bytes);
  return { objects: inside.objects + items.length - folders.length, bytes };
}

/**
 * @param {CopyRun} run
 * @param {string} ending The reason for an early end, or nothing.
 * @returns {string}
 */
function summary(run, ending) {
  const sentences = [`${task.did} ${counted(run.done, "object")}.`];
  if (run.unchanged > 0) sentences.push(`${counted(run.unchanged, "object")} had not changed since the snapshot.`);
  if (run.skipped > 0) sentences.push(`Skipped ${counted(run.skipped, "object")}.`);
  if (run.failed > 0) sentences.push(`${counted(run.failed, "object")} failed.`);
  if (run.unknown > 0) sentences.push(`The outcome for ${counted(run.unknown, "object")} is unknown.`);
  if (ending) sentences.push(ending, "The rest is unchanged.");
  if (run.skipped + run.failed + run.unknown > run.leftOut.length) sentences.push(`The first ${run.leftOut.length.toLocaleString("en")} are listed.`);
  return sentences.join(" ");
}

/**
 * @param {CopyRun} run
 * @param {import("./copies.js").Plan} plan
 * @returns {Promise<void>}
 */
async function runAndReport(run, plan) {
  /** @type {{objects: number, bytes: number} | null} */
  let total = null;
  current = run;
  void measure().then((measured) => (total = measured));
  byId("copying-title").textContent = task.doing;
  always.checked = false;
  draw(run, total);
  progress.showModal();
  const drawing = setInterval(() => draw(run, total), DRAW_PAUSE_MS);
  const ending = await run.run(plan).then(() => "", (error) => (run.stop.signal.aborted ? "You stopped it." : messageOf(error)));
  clearInterval(drawing);
  current = null;
  // The object of this page may be gone.
  if (ownKey && run.done === 1 && task !== TASKS.restore) {
    return location.assign(`${run.order.targetUrl}/object?key=${encodeURIComponent(plan.pairs[0].to)}&done=${task.action}`);
  }
  if (!ownKey) await (await import("./selection.js")).clearSelection();
  progress.close();
  const isIncomplete = ending !== "" || run.leftOut.length > 0;
  if (isIncomplete || run.done + run.unchanged > 0) report(summary(run, ending), isIncomplete, run.leftOut);
  else report(`Nothing was ${task.did.toLowerCase()}, because the selection has no current objects. Undelete a deleted folder first.`, true);
}

/**
 * Also reports a failure of the page itself, which may come after objects have moved.
 * @param {CopyRun} run
 * @param {import("./copies.js").Plan} plan
 * @returns {Promise<void>}
 */
async function carryOut(run, plan) {
  try {
    await runAndReport(run, plan);
  } catch (error) {
    current = null;
    progress.close();
    report(`${summary(run, "")} This page then failed, so reload it. ${messageOf(error)}`, true, run.leftOut);
  }
}

/** @returns {Promise<void>} */
async function submit() {
  // The destination may have changed while an earlier plan was on its way.
  cancelPlanning();
  const hasPlace = !byId("destination-place").hidden;
  const bucket = hasPlace ? chosen().bucket : (dialog.dataset.bucket ?? "");
  const fields = [...items];
  if (hasPlace) fields.push(["to_folder", encodeURIComponent(chosen().folder)]);
  if (nameField.value !== oldName()) fields.push(["name", nameField.value.trim()]);
  /** @type {boolean | null} */
  let standing = null;
  /** @type {CopyRun} */
  const run = new CopyRun({ action: task.action, url: dialog.dataset.url ?? "", targetUrl: bucketUrl(bucket), bucket, fields, sizes }, async (taken, isLast) => {
    const replaces = !run.stop.signal.aborted && (standing ?? (await ask(run, taken, isLast)));
    if (always.checked) standing = replaces;
    return replaces;
  });
  planning = run;
  try {
    const plan = await run.plan();
    // The user has cancelled in the meantime, and may have opened the dialog again.
    if (planning !== run || !dialog.open) return;
    planning = null;
    dialog.close();
    await carryOut(run, plan);
  } catch (error) {
    if (planning !== run) return;
    planning = null;
    Object.assign(byId("destination-error"), { hidden: false, textContent: messageOf(error) });
  }
}

/**
 * Runs the form of a row in the list of versions. A large version takes several requests.
 * @param {HTMLFormElement} form
 * @returns {Promise<void>}
 */
async function restoreVersion(form) {
  if (current) return progress.showModal();
  const bucket = dialog.dataset.bucket ?? "";
  const key = decodeURIComponent(ownKey ?? "");
  task = TASKS.restoreVersion;
  items = [["object", ownKey ?? ""]];
  sizes = new Map([[key, Number(form.closest("tr")?.dataset.size)]]);
  const pair = { from: key, to: key, name: key, to_name: key, size: null, refusal: null, version: String(new FormData(form).get("version")) };
  const run = new CopyRun({ action: task.action, url: form.action, targetUrl: bucketUrl(bucket), bucket, fields: [], sizes }, async () => false);
  await carryOut(run, { pairs: [pair], item: 1, after: "", is_last: true });
}

for (const button of document.querySelectorAll("[data-task]")) {
  button.addEventListener("click", () => open(TASKS[button.getAttribute("data-task") ?? ""]));
}
dialog.addEventListener("submit", (event) => {
  event.preventDefault();
  void submit();
});
// The event comes late, perhaps after the next opening.
dialog.addEventListener("close", () => dialog.open || cancelPlanning());
document.getElementById("versions")?.addEventListener("submit", (event) => {
  if (!(event.target instanceof HTMLFormElement)) return;
  if (new FormData(event.target, event.submitter).get("_action") !== "RestoreVersion") return;
  event.preventDefault();
  event.target.closest("dialog")?.close();
  void restoreVersion(event.target);
});
byId("copying-stop").addEventListener("click", () => current?.stop.abort());
progress.addEventListener("close", () => current?.stop.abort());
addEventListener("beforeunload", (event) => current && event.preventDefault());
addEventListener("pagehide", () => current?.cancelUploads());
