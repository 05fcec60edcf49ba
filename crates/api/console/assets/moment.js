// The pickers of `moment.html`. The server knows only UTC, so a picker sends the offset that its zone has at the chosen time.

import { localTime } from "./console.js";

const INSTANT = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g;
const MINUTE_MS = 60_000;
const LOCAL_ZONE = Intl.DateTimeFormat().resolvedOptions().timeZone;
const LOADED_AT = Date.now();

/**
 * The text of each node as the server sent it.
 * @type {WeakMap<Node, string>}
 */
const originals = new WeakMap();

/**
 * Shows the times in the text of `part` as all pages do, in UTC or in the browser's zone.
 * @param {Element} part
 * @param {boolean} isUtc
 * @returns {void}
 */
function showTimes(part, isUtc) {
  const texts = document.createTreeWalker(part, NodeFilter.SHOW_TEXT);
  for (let node = texts.nextNode(); node; node = texts.nextNode()) {
    const original = originals.get(node) ?? node.textContent ?? "";
    originals.set(node, original);
    node.textContent = original.replace(INSTANT, (text) => (isUtc ? text.replace("T", " ").replace("Z", " UTC") : localTime(new Date(text), true)));
  }
}

/**
 * The value of a `datetime-local` field for an instant.
 * @param {number} millis
 * @param {boolean} isUtc
 * @returns {string}
 */
function wallTime(millis, isUtc) {
  const shift = isUtc ? 0 : new Date(millis).getTimezoneOffset() * MINUTE_MS;
  return new Date(millis - shift).toISOString().slice(0, 19);
}

/**
 * @param {HTMLElement} picker
 * @returns {void}
 */
function setUp(picker) {
  const input = picker.querySelector("input");
  const zones = picker.querySelector("select");
  if (!input || !zones) return;
  const local = new Option(LOCAL_ZONE.replaceAll("_", " "));
  if (LOCAL_ZONE !== "UTC") zones.prepend(local);
  if (!("utc" in picker.dataset)) zones.selectedIndex = 0;

  const { earliest, now } = picker.dataset;
  const setOffset = () => {
    local.value = String(-new Date(input.value || Date.now()).getTimezoneOffset());
  };
  const showBounds = () => {
    const isUtc = !local.selected;
    input.min = wallTime(Number(earliest), isUtc);
    // The upper bound moves on while the page is open.
    if (now) input.max = wallTime(Number(now) + Date.now() - LOADED_AT, isUtc);
    showTimes(picker, isUtc);
  };
  input.addEventListener("input", setOffset);
  input.addEventListener("focus", showBounds);
  zones.addEventListener("change", showBounds);
  // A hidden picker with a time out of bounds would silently keep its form from being sent.
  input.form?.addEventListener("change", () => {
    input.disabled = picker.offsetParent === null;
  });
  setOffset();
  showBounds();
}

for (const picker of document.querySelectorAll("[data-moment]")) if (picker instanceof HTMLElement) setUp(picker);
