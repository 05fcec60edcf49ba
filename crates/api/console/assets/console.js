// The behaviour that all pages share: dialogs, the results of forms, copying, local times and live parts.

const LIVE_PAUSE_MS = 2000;
const COPIED_MS = 1500;
const ZONE = new Intl.DateTimeFormat(undefined, { timeZoneName: "short" });
/** The section whose form led to this page. */
const formSection = location.hash.slice(1);

/**
 * Says `text` to screen readers.
 * @param {string} text
 * @returns {void}
 */
export function announce(text) {
  document.getElementById("announcer")?.replaceChildren(text);
}

/**
 * Fetches this page again, and replaces the elements that match `selector` by their ids.
 * @param {string} selector
 * @returns {Promise<void>}
 */
export async function refresh(selector) {
  const reply = await fetch(location.href, { signal: AbortSignal.timeout(30_000) });
  if (reply.redirected) return location.assign(reply.url);
  if (reply.status === 403 || reply.status === 404) return location.reload();
  if (!reply.ok) throw new Error(reply.statusText);
  const page = new DOMParser().parseFromString(await reply.text(), "text/html");
  localiseTimes(page);
  const result = document.querySelector(".result");
  if (result) placeResult(page, result.cloneNode(true));
  for (const part of document.querySelectorAll(selector)) {
    const fresh = page.getElementById(part.id);
    if (fresh && !isInUse(part)) update(part, fresh);
  }
}

/**
 * Makes `old` equal to `fresh`. It keeps the nodes that both have, and so the focus and the scroll positions.
 * @param {Element} old
 * @param {Element} fresh
 * @returns {void}
 */
function update(old, fresh) {
  if (old instanceof HTMLDetailsElement) fresh.toggleAttribute("open", old.open);
  if (old.isEqualNode(fresh)) return;
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) old.setAttribute(name, value);
  const [olds, freshes] = [[...old.childNodes], [...fresh.childNodes]];
  freshes.forEach((node, index) => {
    const own = olds[index];
    if (!own) old.append(node);
    else if (own instanceof Element && node instanceof Element && own.tagName === node.tagName) update(own, node);
    else if (!own.isEqualNode(node)) own.replaceWith(node);
  });
  olds.slice(freshes.length).forEach((node) => node.remove());
}

/**
 * @param {Element} part
 * @returns {boolean}
 */
function isInUse(part) {
  const selection = getSelection();
  const isSelected = selection !== null && !selection.isCollapsed && part.contains(selection.anchorNode);
  return isSelected || part.querySelector("dialog[open]") !== null;
}

/**
 * Prints a time as the server's pages do, but in the browser's zone: `2026-03-15 09:00 CET`.
 * @param {Date} date
 * @param {boolean} [hasSeconds]
 * @returns {string}
 */
export function localTime(date, hasSeconds = false) {
  const shifted = new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString();
  const zone = ZONE.formatToParts(date).find(({ type }) => type === "timeZoneName")?.value;
  return `${shifted.slice(0, hasSeconds ? 19 : 16).replace("T", " ")} ${zone}`;
}

/**
 * @param {Document} page
 * @returns {void}
 */
function localiseTimes(page) {
  for (const time of page.querySelectorAll("time")) {
    const date = new Date(time.dateTime);
    if (Number.isNaN(date.getTime())) continue;
    time.title = time.dateTime;
    time.textContent = localTime(date, "seconds" in time.dataset);
  }
}

/**
 * The name of a section in a URL's fragment: its id, or else its heading.
 * @param {Element} section
 * @returns {string}
 */
function anchorOf(section) {
  return encodeURIComponent(section.id || (section.querySelector("h2")?.textContent ?? ""));
}

/**
 * Makes the answer to `form` return to the form's section. The browser keeps the fragment across the redirect.
 * @param {HTMLFormElement} form
 * @returns {void}
 */
function aimAtSection(form) {
  const dialog = form.closest("dialog");
  const opener = dialog && document.querySelector(`[data-open="${CSS.escape(dialog.id)}"]`);
  const section = opener?.closest("section") ?? form.closest("section");
  // On a page that is not scrolled, the result shows below the heading, and nothing needs to move.
  const anchor = section && scrollY > 0 ? anchorOf(section) : "";
  // A field named `action` hides the property of that name.
  const target = new URL(form.getAttribute("action") ?? "", location.href);
  target.hash = anchor;
  form.setAttribute("action", target.href);
}

/**
 * @param {Document} page
 * @returns {Element | undefined}
 */
function findFormSection(page) {
  return [...page.querySelectorAll("main section")].find((section) => formSection && anchorOf(section) === formSection);
}

/**
 * Puts the notice or the error of a form below the heading of its section.
 * @param {Document} page
 * @param {Node} result
 * @returns {void}
 */
function placeResult(page, result) {
  const section = findFormSection(page);
  const body = section?.querySelector(":scope > header + .stack");
  const heading = section?.querySelector(":scope > :is(h2, :has(h2)):first-child");
  if (body) body.prepend(result);
  else if (heading) heading.after(result);
  else section?.prepend(result);
}

/** @returns {void} */
function returnToSection() {
  const section = findFormSection(document);
  const result = document.querySelector("main > :is(#notice, #failure)");
  if (section && result instanceof HTMLElement) {
    result.classList.add("result");
    placeResult(document, result);
    result.tabIndex = -1;
    result.focus({ preventScroll: true });
  }
  if (result || document.getElementById("failure")) section?.scrollIntoView();
}

/**
 * Opens a refused dialog again, and leads to the error of a refused form.
 * @returns {void}
 */
function showRefusal() {
  const refused = document.querySelector("dialog[data-reopen]");
  if (refused instanceof HTMLDialogElement) refused.showModal();
  const wrong = document.querySelector("[aria-invalid], form #failure.callout");
  if (!(wrong instanceof HTMLElement)) return;
  wrong.closest("details")?.toggleAttribute("open", true);
  if (wrong.id === "failure") wrong.tabIndex = -1;
  wrong.focus();
  if (wrong instanceof HTMLInputElement && wrong.type === "text") wrong.setSelectionRange(wrong.value.length, wrong.value.length);
  document.getElementById("failure")?.scrollIntoView({ block: "nearest" });
}

/**
 * On a narrow screen, many tabs scroll sideways.
 * @returns {void}
 */
function revealCurrentTab() {
  const tab = document.querySelector(".tabs [aria-current]");
  const row = tab?.parentElement;
  if (!(tab instanceof HTMLElement) || !row) return;
  row.scrollLeft = tab.offsetLeft - row.offsetLeft - (row.clientWidth - tab.offsetWidth) / 2;
}

/** @returns {Promise<void>} */
async function followLiveParts() {
  while (document.querySelector("[data-live]")) {
    await new Promise((resolve) => setTimeout(resolve, LIVE_PAUSE_MS));
    if (document.hidden) continue;
    const isFresh = await refresh("[data-live], #read-only").then(() => true, () => false);
    document.getElementById("stale")?.toggleAttribute("hidden", isFresh);
  }
}

/**
 * @param {HTMLElement} button
 * @returns {Promise<void>}
 */
async function copy(button) {
  const source = button.parentElement?.querySelector("code");
  if (!source) return;
  try {
    await navigator.clipboard.writeText(source.textContent ?? "");
  } catch {
    // Pages without HTTPS have no clipboard object.
    getSelection()?.selectAllChildren(source);
    if (!document.execCommand("copy")) return announce("Selected. Copy it with the keyboard.");
  }
  announce("Copied.");
  button.classList.add("copied");
  setTimeout(() => button.classList.remove("copied"), COPIED_MS);
}

document.addEventListener("click", ({ target }) => {
  const button = target instanceof Element ? target.closest("button") : null;
  if (!button) return;
  const dialog = document.getElementById(button.dataset.open ?? "");
  if (dialog instanceof HTMLDialogElement) dialog.showModal();
  if ("close" in button.dataset) button.closest("dialog")?.close();
  if ("copy" in button.dataset) void copy(button);
});

// A second click must not send a form twice.
document.addEventListener("submit", (event) => {
  const form = event.target;
  if (!(form instanceof HTMLFormElement) || form.method !== "post" || event.defaultPrevented) return;
  if (form.ariaBusy) event.preventDefault();
  form.ariaBusy = "true";
  aimAtSection(form);
});
addEventListener("pageshow", () => {
  for (const form of document.forms) form.ariaBusy = null;
});

// A reload or a bookmark must not repeat the notice.
const address = new URL(location.href);
if (address.searchParams.has("done")) {
  address.searchParams.delete("done");
  history.replaceState(null, "", address);
}

localiseTimes(document);
revealCurrentTab();
returnToSection();
showRefusal();
void followLiveParts();
