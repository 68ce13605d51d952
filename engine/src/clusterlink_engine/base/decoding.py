"""Bytes of a user's file as text. Nothing is guessed from statistics, because a wrong guess would change a password."""

import logging

import webencodings

# It warns about replaced characters if a file is empty.
logging.getLogger("bs4.dammit").setLevel(logging.ERROR)

NOT_TEXT = "it is not text in UTF-8, nor in UTF-16 with a byte order mark; save it as UTF-8"


def decode(data: bytes) -> str:
    r"""Return a text in UTF-8, or in the encoding of its byte order mark, with `\n` as its line break.

    Raises:
        ValueError: It is not such a text.
    """
    try:
        text, _ = webencodings.decode(data, "utf-8", errors="strict")
    except UnicodeDecodeError:
        raise ValueError(NOT_TEXT) from None  # The cause has the bytes.
    return _normalized(text)


def decode_properties(data: bytes) -> str:
    """Return a text like `decode`, or else in ISO 8859-1, which Java uses for properties files and Windows extends.

    Raises:
        ValueError: It is not such a text.
    """
    from bs4 import UnicodeDammit  # It takes 100 ms to import, so it does not decode the other files too.

    # All bytes are valid in ISO 8859-1, so the library never comes to its guesses.
    return _normalized(UnicodeDammit(data, user_encodings=["utf-8", "windows-1252", "iso-8859-1"]).unicode_markup or "")


def _normalized(text: str) -> str:
    if "\0" in text:  # UTF-16 without a mark can be valid UTF-8.
        raise ValueError(NOT_TEXT)
    return text.replace("\r\n", "\n").replace("\r", "\n")
