// Reports what a script has done with objects.

import { byId } from "./requests.js";

const NAMES_SHOWN = 6;

/**
 * @param {string} text
 * @returns {HTMLElement}
 */
function item(text) {
  return Object.assign(document.createElement("li"), { textContent: text });
}

/**
 * Fills a list with the first few names.
 * @param {HTMLElement} list
 * @param {string[]} names
 * @returns {void}
 */
export function listNames(list, names) {
  const shown = names.length > NAMES_SHOWN + 1 ? [...names.slice(0, NAMES_SHOWN), `and ${names.length - NAMES_SHOWN} more`] : names;
  list.replaceChildren(...shown.map(item));
}

/**
 * @param {string} text
 * @param {boolean} isIncomplete
 * @param {string[]} [leftOut]
 * @returns {void}
 */
export function report(text, isIncomplete, leftOut = []) {
  document.getElementById("notice")?.remove();
  Object.assign(byId("outcome"), { hidden: false, className: `callout ${isIncomplete ? "warn" : "good"}` });
  byId("outcome-text").textContent = text;
  byId("outcome-list").hidden = leftOut.length === 0;
  byId("outcome-list").replaceChildren(...leftOut.map(item));
  byId("outcome").scrollIntoView({ block: "nearest" });
}
