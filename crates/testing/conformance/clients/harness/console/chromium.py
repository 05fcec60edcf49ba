"""Drives the system's Chromium, and records all that a page of the console must never do."""

import contextlib
import os
import shutil
import tempfile
import urllib.parse
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Literal

from harness.console.harness import CONSOLE, LIMIT_S, Identity
from playwright.sync_api import Browser, ConsoleMessage, Locator, Request, expect, sync_playwright

REPOSITORY = Path(__file__).resolve().parents[6]
AXE = REPOSITORY / "node_modules/axe-core/axe.min.js"
# Each look is a colour scheme and the size of a window.
LOOKS: dict[str, tuple[Literal["light", "dark"], int, int]] = {"light": ("light", 1280, 800), "dark": ("dark", 1280, 800), "narrow": ("light", 390, 844)}
# Browsers trust loopback as they trust HTTPS. Under this name, a page gets only what it gets on a plain LAN.
PLAIN_HOST = "storage.test"
WHOLE_BROWSER = "chromium"
# The same engine without the browser's own interface and its viewer of PDFs. It needs about half the processor time.
HEADLESS_SHELL = "chromium-headless-shell"
FLAGS = ["--disable-gpu", "--no-proxy-server", f"--host-resolver-rules=MAP {PLAIN_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
RUN_AXE = """async ([within, rules]) => {
  const options = {resultTypes: ["violations"], preload: false, iframes: false, ...(rules && {runOnly: rules})};
  const {violations} = await axe.run(within ?? document, options);
  return violations.flatMap(({id, nodes}) => nodes.map(node => `${id}: ${node.html.slice(0, 160)} ${node.failureSummary.replace(/\\s+/g, " ")}`));
}"""
OVERFLOW = """() => [document.documentElement, ...document.querySelectorAll("dialog[open]")]
  .filter(box => box.scrollWidth > box.clientWidth).map(box => `${box.id || "the page"} is ${box.scrollWidth} px wide in ${box.clientWidth} px`)"""

expect.set_options(timeout=LIMIT_S * 1000)


@contextlib.contextmanager
def launch(preferred: str = HEADLESS_SHELL) -> Iterator[Browser]:
    program = shutil.which(preferred) or shutil.which(WHOLE_BROWSER)
    assert program, "chromium is missing: run `cargo xtask setup`"
    # The path of Chromium's socket must be short, and the test's own folder may not be.
    with tempfile.TemporaryDirectory(dir="/tmp", ignore_cleanup_errors=True) as home, sync_playwright() as playwright:
        env = os.environ | {"TMPDIR": home, "DBUS_SYSTEM_BUS_ADDRESS": "disabled:", "DBUS_SESSION_BUS_ADDRESS": "disabled:"}
        with contextlib.closing(playwright.chromium.launch(executable_path=program, args=FLAGS, env=env)) as browser:
            yield browser


class Tab:
    """A page with cookies of its own. `faults` collects script errors, violations of the CSP, failures of the server and foreign requests."""

    def __init__(self, browser: Browser, console: str = CONSOLE, **options: Any) -> None:
        self.console = console
        self.faults: list[str] = []
        self.context = browser.new_context(viewport={"width": 1280, "height": 800}, locale="en-GB", **options)
        self.context.set_default_timeout(LIMIT_S * 1000)
        self.page = self.context.new_page()
        self.page.on("pageerror", lambda error: self.faults.append(f"script error: {error}"))
        self.page.on("console", self.note_message)
        self.page.on("request", self.note_request)

    def note_message(self, message: ConsoleMessage) -> None:
        # Chromium reports each 4xx as an error, and a refused form is one.
        is_refusal = "responded with a status of 4" in message.text and "/assets/" not in message.location["url"]
        if message.type == "error" and not is_refusal:
            self.faults.append(f"{message.text} ({message.location['url']})")

    def note_request(self, request: Request) -> None:
        # Chromium's viewer of PDFs loads its own parts from `chrome:`.
        if not request.url.startswith((f"{self.console}/", "data:", "blob:", "chrome:", "chrome-extension:")):
            self.faults.append(f"a request left the console: {request.url}")

    def take_faults(self) -> list[str]:
        faults, self.faults = self.faults, []
        return faults

    def go(self, path: str) -> int:
        """Opens a page, and returns its status."""
        reply = self.page.goto(self.console + path)
        assert reply, path
        return reply.status

    @property
    def path(self) -> str:
        return urllib.parse.urlsplit(self.page.url.removeprefix(self.console)).path

    def button(self, name: str) -> Locator:
        """The visible button of this name; in the open dialog, if there is one."""
        dialog = self.page.locator("dialog[open]")
        return (dialog if dialog.count() else self.page).get_by_role("button", name=name, exact=True).first

    def link(self, name: str) -> Locator:
        return self.page.get_by_role("link", name=name, exact=True).first

    def field(self, name: str) -> Locator:
        return self.page.locator(f"[name='{name}']:visible").first

    def follow(self, control: Locator) -> None:
        """Clicks, and waits until the next page has loaded its scripts."""
        with self.page.expect_navigation():
            control.click()

    def sign_in(self, identity: Identity) -> None:
        self.go("/sign-in")
        self.field("access_key").fill(identity.key_id)
        self.field("secret_key").fill(identity.secret)
        with self.page.expect_navigation():
            self.field("secret_key").press("Enter")
        assert self.path != "/sign-in", self.page.inner_text("body")

    def wear(self, look: str) -> None:
        scheme, width, height = LOOKS[look]
        self.page.emulate_media(color_scheme=scheme, reduced_motion="reduce")
        self.page.set_viewport_size({"width": width, "height": height})

    def axe(self, within: str | None = None, rules: list[str] | None = None) -> list[str]:
        """The findings of axe-core, with all its default rules unless some are named."""
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(AXE.read_text())
        return self.page.evaluate(RUN_AXE, [within, rules])

    def overflow(self) -> list[str]:
        return self.page.evaluate(OVERFLOW)

    def photograph(self, file: Path, whole: bool = True) -> None:
        # Playwright's `full_page` leaves tiles unpainted on a busy machine, so the window grows instead.
        window = self.page.viewport_size
        assert window
        if whole:
            self.page.set_viewport_size({"width": window["width"], "height": self.page.evaluate("document.documentElement.scrollHeight")})
        # Hiding the caret would inject a style, which the CSP forbids.
        self.page.screenshot(path=file, caret="initial")
        self.page.set_viewport_size(window)
