"""The line to one site. It can be cut, hang, lose answers, and deliver calls long after their senders have given up."""

import contextlib
import threading

from harness import sigv4
from suites.feeds.sites_model.line import Line, Message

from .site import Site


class SiteLine(Line):
    def __init__(self, target: Site) -> None:
        super().__init__(target)
        # Calls wait while this is clear.
        self.flowing = threading.Event()
        self.flowing.set()
        # This many further calls with data stay in the network, and their connections end.
        self.calls_to_delay = 0
        self._delayed: list[Message] = []

    def deliver_delayed(self) -> None:
        """The newest first. Their answers go nowhere."""
        while self._delayed:
            with contextlib.suppress(OSError), sigv4.Wire(self.target.host) as wire:
                message = self._delayed.pop()
                wire.send(message.raw)
                wire.answer(message.method)

    def heal(self) -> None:
        super().heal()
        self.answers_to_lose = 0
        self.calls_to_delay = 0
        self.flowing.set()

    def _answer(self, message: Message) -> sigv4.Response | None:
        self.flowing.wait()
        if self.calls_to_delay > 0 and "/part/" in message.key:
            self.calls_to_delay -= 1
            self._delayed.append(message)
            return None
        return super()._answer(message)
