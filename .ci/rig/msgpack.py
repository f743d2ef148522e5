"""The part of MessagePack (https://msgpack.org) that the RPC uses, so that no script needs a package."""

import struct
from typing import Any

CONSTANTS = {0xC0: None, 0xC2: False, 0xC3: True}
# The formats of `struct` for the number that follows a marker. In the last four tables, it is a length.
NUMBERS = dict(zip([0xCA, 0xCB, *range(0xCC, 0xD4)], "fdBHIQbhiq", strict=True))
BINARIES = {0xC4: "B", 0xC5: "H", 0xC6: "I"}
TEXTS = {0xD9: "B", 0xDA: "H", 0xDB: "I"}
ARRAYS = {0xDC: "H", 0xDD: "I"}
MAPS = {0xDE: "H", 0xDF: "I"}


def pack(value: object) -> bytes:
    """Encodes a value in its shortest form, as clients do."""
    match value:
        case bool():
            return b"\xc3" if value else b"\xc2"
        case int() if value >= 0:
            return bytes([value]) if value < 0x80 else head(value, {0xCC: "B", 0xCD: "H", 0xCE: "I", 0xCF: "Q"})
        case bytes():
            return head(len(value), BINARIES) + value
        case str():
            text = value.encode()
            return (bytes([0xA0 | len(text)]) if len(text) < 32 else head(len(text), TEXTS)) + text
        case list() if len(value) < 16:
            return bytes([0x90 | len(value)]) + b"".join(map(pack, value))
        case dict() if len(value) < 16:
            return bytes([0x80 | len(value)]) + b"".join(pack(key) + pack(item) for key, item in value.items())
    raise TypeError(f"cannot encode {value!r}")


def head(number: int, forms: dict[int, str]) -> bytes:
    marker = next(marker for marker, form in forms.items() if number < 256 ** struct.calcsize(f">{form}"))
    return struct.pack(f">B{forms[marker]}", marker, number)


class Incomplete(Exception):
    """The rest of a value has not arrived yet."""


class Unpacker:
    """Decodes a stream that arrives in pieces."""

    def __init__(self) -> None:
        self.data = b""
        self.at = 0

    def feed(self, data: bytes) -> list[Any]:
        """Returns the values that this piece completes."""
        self.data, self.at = self.data[self.at :] + data, 0
        values = []
        while self.at < len(self.data):
            start = self.at
            try:
                values.append(self.value())
            except Incomplete:
                self.at = start
                break
        return values

    def value(self) -> Any:
        (marker,) = self.take(1)
        if marker < 0x80:
            return marker
        if marker < 0x90:
            return self.map(marker & 0x0F)
        if marker < 0xA0:
            return self.array(marker & 0x0F)
        if marker < 0xC0:
            return self.text(marker & 0x1F)
        if marker >= 0xE0:
            return marker - 256
        if marker in CONSTANTS:
            return CONSTANTS[marker]
        if marker in NUMBERS:
            return self.number(NUMBERS[marker])
        for lengths, read in (BINARIES, self.take), (TEXTS, self.text), (ARRAYS, self.array), (MAPS, self.map):
            if marker in lengths:
                return read(self.number(lengths[marker]))
        raise ValueError(f"cannot decode the marker {marker:#x}")

    def number(self, form: str) -> Any:
        return struct.unpack(f">{form}", self.take(struct.calcsize(f">{form}")))[0]

    def text(self, length: int) -> str:
        # Serf and earlier releases send binary values as text.
        return self.take(length).decode(errors="replace")

    def array(self, length: int) -> list[Any]:
        return [self.value() for _ in range(length)]

    def map(self, length: int) -> dict[Any, Any]:
        return {self.value(): self.value() for _ in range(length)}

    def take(self, length: int) -> bytes:
        start, self.at = self.at, self.at + length
        if self.at > len(self.data):
            raise Incomplete
        return self.data[start : self.at]
