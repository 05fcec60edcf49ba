"""A small tree of a page's elements."""

import dataclasses
import html.parser

VOID = frozenset("area base br col embed hr img input link meta source track wbr".split())
INLINE = frozenset("a b bdi code em kbd mark span strong time wbr".split())


@dataclasses.dataclass(repr=False)
class Element:
    tag: str
    attributes: dict[str, str]
    children: list["Element | str"] = dataclasses.field(default_factory=list)

    def __repr__(self) -> str:
        return f"<{self.tag} {self.attributes}>"

    def __getitem__(self, name: str) -> str:
        """An attribute; empty if it is absent."""
        return self.attributes.get(name, "")

    def all(self, tag: str = "", **attributes: str) -> list["Element"]:
        """The descendants with this tag and these attributes. Write `aria_label` for `aria-label`, and `class_` for `class`."""
        found = []
        for child in self.children:
            if isinstance(child, Element):
                if tag in ("", child.tag) and all(child[name.rstrip("_").replace("_", "-")] == value for name, value in attributes.items()):
                    found.append(child)
                found += child.all(tag, **attributes)
        return found

    @property
    def raw_text(self) -> str:
        parts = (child if isinstance(child, str) else child.raw_text if child.tag in INLINE else f" {child.raw_text} " for child in self.children)
        return "".join(parts)

    @property
    def text(self) -> str:
        return " ".join(self.raw_text.split())

    def values(self) -> dict[str, list[str]]:
        """The fields that a browser would send for this form."""
        sent: dict[str, list[str]] = {}
        for field in self.all():
            is_unchecked = field["type"] in ("checkbox", "radio") and "checked" not in field.attributes
            if not field["name"] or is_unchecked or "disabled" in field.attributes:
                continue
            if field.tag == "input":
                sent.setdefault(field["name"], []).append(field["value"])
            elif field.tag == "textarea":
                sent.setdefault(field["name"], []).append(field.raw_text.removeprefix("\n").replace("\n", "\r\n"))
            elif field.tag == "select" and (options := field.all("option")):
                chosen = next((option for option in options if "selected" in option.attributes), options[0])
                sent.setdefault(field["name"], []).append(chosen.attributes.get("value", chosen.text))
        return sent


class TreeBuilder(html.parser.HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.open = [Element("", {})]

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        element = Element(tag, {name: value or "" for name, value in attrs})
        self.open[-1].children.append(element)
        if tag not in VOID:
            self.open.append(element)

    def handle_endtag(self, tag: str) -> None:
        if any(element.tag == tag for element in self.open):
            while self.open.pop().tag != tag:
                pass

    def handle_data(self, data: str) -> None:
        self.open[-1].children.append(data)


def parse(text: str) -> Element:
    builder = TreeBuilder()
    builder.feed(text)
    builder.close()
    return builder.open[0]
