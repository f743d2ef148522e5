#!/usr/bin/env python3
"""Turns the screen of a terminal, with its escape sequences for colours, into an SVG picture. See top.sh."""

import re
import sys
from html import escape
from itertools import groupby

CELL_WIDTH, LINE_HEIGHT, MARGIN = 8.4, 18, 14
TEXT, BACKGROUND = "#d8dee9", "#1b1f27"
COLOURS = ["#6b7280", "#ff6b6b", "#7bd88f", "#f2cc60", "#6cb6ff", "#d2a8ff", "#56d4dd", TEXT]
STYLE = re.compile(r"\x1b\[([\d;]*)m")


class Pen:
    """The state that Select Graphic Rendition sets (ECMA-48, 8.3.117), as far as the picture shows it."""

    def __init__(self) -> None:
        self.colour, self.is_bold = TEXT, False

    def apply(self, parameters: str) -> None:
        codes = iter([int(code or 0) for code in parameters.split(";")])
        for code in codes:
            if code in (38, 48):
                _, index = next(codes), next(codes)
                self.colour = COLOURS[index % 8] if code == 38 else self.colour
            elif code in (0, 39):
                self.colour = TEXT
            elif 30 <= code <= 37 or 90 <= code <= 97:
                self.colour = COLOURS[code % 10]
            if code in (0, 1, 22):
                self.is_bold = code == 1

    def draw(self, line: str, y: int) -> str:
        """Places each word by itself, so that the columns are straight in any font."""
        column, words = 0, []
        for index, part in enumerate(STYLE.split(line)):
            if index % 2:
                self.apply(part)
                continue
            look = f'fill="{self.colour}"' + (' font-weight="bold"' if self.is_bold else "")
            for word in re.finditer(r"\S+( \S+)*", part):
                x = MARGIN + (column + word.start()) * CELL_WIDTH
                words.append(f'<text x="{x:.0f}" y="{y}" {look}>{escape(word[0])}</text>')
            column += len(part)
        return "".join(words)


def plain(line: str) -> str:
    return STYLE.sub("", line).rstrip()


def main() -> None:
    lines: list[str] = []
    for has_text, group in groupby(sys.stdin.read().splitlines(), lambda line: bool(plain(line))):
        run = list(group)
        lines += run if has_text else ["".join(run)]
    width = round(max(len(plain(line)) for line in lines) * CELL_WIDTH) + 2 * MARGIN
    height = len(lines) * LINE_HEIGHT + 2 * MARGIN
    print(f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}">')
    print(f'<rect width="{width}" height="{height}" rx="6" fill="{BACKGROUND}"/>')
    print('<g font-family="Menlo, Consolas, DejaVu Sans Mono, monospace" font-size="14">')
    pen = Pen()
    for number, line in enumerate(lines, 1):
        print(pen.draw(line, MARGIN + number * LINE_HEIGHT - 5))
    print("</g></svg>")


if __name__ == "__main__":
    main()
