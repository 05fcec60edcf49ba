// The lists from which a user chooses the bucket and the folder of a copy.

import { byId, messageOf, send } from "./requests.js";

/** A folder of a million objects may have no folder in it, so each click reads only so many listings. */
const LISTINGS_UNASKED = 5;
const dialog = byId("destination");
const listed = /** @type {HTMLSelectElement} */ (byId("destination-bucket"));
const typed = /** @type {HTMLInputElement} */ (byId("destination-typed"));
const path = /** @type {HTMLInputElement} */ (byId("destination-folder"));
const [folderIcon, upIcon] = /** @type {HTMLTemplateElement} */ (byId("destination-icons")).content.children;
const choices = byId("destination-folders");
const note = byId("destination-note");
const usualNote = note.textContent;
/** A text field would drop the line breaks in a chosen folder. */
let folder = "";
let loading = new AbortController();

/**
 * @param {string} bucket
 * @returns {string}
 */
export function bucketUrl(bucket) {
  return `${dialog.dataset.buckets}/${encodeURIComponent(bucket)}`;
}

/**
 * @param {string} key
 * @returns {string} The folder that holds this object or folder.
 */
export function parentOf(key) {
  return key.slice(0, key.slice(0, -1).lastIndexOf("/") + 1);
}

/** @returns {{bucket: string, folder: string}} */
export function chosen() {
  return { bucket: typed.hidden ? listed.value : typed.value.trim(), folder };
}

/**
 * @param {string} label
 * @param {Element | null} icon
 * @param {() => void} onClick
 * @returns {HTMLButtonElement}
 */
function choice(label, icon, onClick) {
  const button = Object.assign(document.createElement("button"), { type: "button", className: "quiet" });
  button.append(icon?.cloneNode(true) ?? "", label);
  button.addEventListener("click", () => {
    // The button is about to go, and the focus would leave the dialog with it.
    choices.focus();
    onClick();
  });
  return button;
}

/**
 * @param {string} after
 * @returns {Promise<void>}
 */
async function loadFolders(after) {
  loading.abort();
  const { signal } = (loading = new AbortController());
  try {
    for (let listings = 0; listings < LISTINGS_UNASKED; listings++) {
      const fields = { _action: "ListTargetFolders", folder: encodeURIComponent(folder), after: encodeURIComponent(after) };
      const page = await send(bucketUrl(chosen().bucket), new URLSearchParams(fields), signal);
      for (const { key, name } of page.folders) choices.append(choice(name, folderIcon, () => enter(key)));
      note.textContent = page.may_put ? usualNote : "You may not write to this folder.";
      if (page.next === null) return;
      after = page.next;
    }
    const more = choice("Look for more folders", null, () => {
      more.remove();
      void loadFolders(after);
    });
    choices.append(more);
  } catch (error) {
    if (!signal.aborted) note.textContent = `The folders cannot be listed, so type one. ${messageOf(error)}`;
  }
}

/** @returns {void} */
function showFolders() {
  choices.replaceChildren(...(folder ? [choice("Up one level", upIcon, () => enter(parentOf(folder)))] : []));
  void loadFolders("");
}

/**
 * @param {string} key
 * @returns {void}
 */
function enter(key) {
  folder = key;
  path.value = key;
  showFolders();
}

/**
 * Begins at the folder of the page.
 * @returns {Promise<void>}
 */
export async function offerPlaces() {
  const { bucket = "", folder: here = "" } = dialog.dataset;
  typed.value = bucket;
  listed.value = bucket;
  enter(decodeURIComponent(here));
  const { buckets } = await send(bucketUrl(bucket), new URLSearchParams({ _action: "ListTargetBuckets" })).catch(() => ({ buckets: null }));
  listed.hidden = buckets === null;
  typed.hidden = buckets !== null;
  // Another tenant's bucket is in no list of this visitor.
  const names = new Set([...(buckets ?? []), bucket].sort());
  const current = listed.value;
  listed.replaceChildren(...[...names].map((name) => new Option(name, name, false, name === current)));
}

choices.tabIndex = -1;
listed.addEventListener("change", () => enter(""));
// Enter fires this just before it submits the form, so the folder must stay as the user sees it.
typed.addEventListener("change", showFolders);
path.addEventListener("input", () => {
  const text = path.value.replace(/^\/+/, "");
  folder = text === "" || text.endsWith("/") ? text : `${text}/`;
  showFolders();
});
