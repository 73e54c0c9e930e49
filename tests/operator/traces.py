"""Finds the words of lines in files and objects, without knowing their formats.

A word consists of random letters. LZ4 and the columns of a block keep such a word in one piece, apart from its ends, so
the search needs to undo only zstd, also within Base64. It does this with the system's library.
"""

import base64
import contextlib
import ctypes
import functools
import os
import random
import re
import string
from pathlib import Path

WORD_LETTERS = 18
# The letters at each end of a word that can become a reference to earlier bytes.
LOOSE_LETTERS = 3
FRAME_BYTES_MAX = 16 << 20
FRAME_START = re.compile(rb"\x28\xb5\x2f\xfd")
FRAME_IN_BASE64 = re.compile(rb"KLUv(?=/)(?:[A-Za-z0-9+/]{4})+(?:[A-Za-z0-9+/]{3}=|[A-Za-z0-9+/]{2}==)?")
BUFFER = ctypes.create_string_buffer(FRAME_BYTES_MAX)
ZSTD = ctypes.CDLL("libzstd.so.1")
ZSTD.ZSTD_findFrameCompressedSize.argtypes = [ctypes.c_char_p, ctypes.c_size_t]
ZSTD.ZSTD_decompress.argtypes = [ctypes.c_char_p, ctypes.c_size_t, ctypes.c_char_p, ctypes.c_size_t]
# Errors are negative.
ZSTD.ZSTD_findFrameCompressedSize.restype = ZSTD.ZSTD_decompress.restype = ctypes.c_ssize_t


def word(number):
    return "".join(random.Random(number).choices(string.ascii_letters, k=WORD_LETTERS))


def words_in(contents, words):
    """Returns those of the words that any of the contents has."""
    text = b"".join(map(expand, contents))
    return {word for word in words if core(word) in text}


def quote(content, words):
    """Returns the text around the first of the words in a content, or None if it has none."""
    text = expand(content)
    at = next((at for word in sorted(words) if (at := text.find(core(word))) >= 0), None)
    return at if at is None else re.sub(rb"[^ -~]+", b"~", text[max(0, at - 70) : at + 30]).decode()


def files(directory):
    """Yields the path and the content of each file below a directory that a node may be changing."""
    for folder, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                yield Path(folder, name), Path(folder, name).read_bytes()


def core(word):
    return word[LOOSE_LETTERS:-LOOSE_LETTERS].encode()


@functools.lru_cache(maxsize=2048)
def expand(content):
    """Returns a content, followed by those of the zstd frames in it."""
    parts = [content, *(expand(base64.b64decode(text)) for text in FRAME_IN_BASE64.findall(content))]
    for start in FRAME_START.finditer(content):
        rest = content[start.start() :]
        size = ZSTD.ZSTD_findFrameCompressedSize(rest, len(rest))
        if size > 0 and (size := ZSTD.ZSTD_decompress(BUFFER, FRAME_BYTES_MAX, rest, size)) > 0:
            parts.append(expand(ctypes.string_at(BUFFER, size)))
    return b"".join(parts)
