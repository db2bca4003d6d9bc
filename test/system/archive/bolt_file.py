"""Reads the keys of a backup in etcd's format, with code of its own."""
from __future__ import annotations

import struct
from collections.abc import Iterator

import etcd_api as api

PAGE_HEADER = 16
BRANCH = 0x01


def pairs(data: bytes, page_size: int, page: bytes) -> Iterator[tuple[bytes, bytes]]:
    """The pairs under a page, in the order of their keys."""
    flags, count = struct.unpack_from("<HH", page, 8)
    for at in range(PAGE_HEADER, PAGE_HEADER + 16 * count, 16):
        if flags & BRANCH:
            yield from pairs(data, page_size, data[struct.unpack_from("<Q", page, at + 8)[0] * page_size:])
        else:
            _, offset, key_size, value_size = struct.unpack_from("<IIII", page, at)
            middle = at + offset + key_size
            yield page[at + offset:middle], page[middle:middle + value_size]


def keys_of(path: str) -> dict[bytes, bytes]:
    """The newest value of each key that exists."""
    with open(path, "rb") as file:
        data = file.read()
    page_size, _, root = struct.unpack_from("<IIQ", data, PAGE_HEADER + 8)
    bucket = dict(pairs(data, page_size, data[root * page_size:]))[b"key"]
    page = struct.unpack_from("<Q", bucket)[0]
    keys: dict[bytes, bytes] = {}
    for revision, value in pairs(data, page_size, data[page * page_size:] if page else bucket[16:]):
        change = api.KeyValue.FromString(value)
        if len(revision) > 17:  # a deletion
            del keys[change.key]
        else:
            keys[change.key] = change.value
    return keys
