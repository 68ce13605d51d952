"""A secret in a file is read exactly or refused, however the file was saved."""

import codecs

import pytest

from clusterlink_engine.configs import java_properties, text
from clusterlink_engine.configs.errors import ConfigError
from clusterlink_engine.security.sasl import secret_in

# Short ones, because a guess from statistics fails on these.
_OF_LATIN_1 = ["ä", "é1", "ß", "pÄss", "ñÿ", "£5", "§", "µ°"]
_OTHERS = ["€", "пароль", "密", "ı", "🔑"]
_MARKS = {"utf-8": b"", "utf-8-sig": b"", "utf-16-le": codecs.BOM_UTF16_LE, "utf-16-be": codecs.BOM_UTF16_BE}


def _in_properties(data):
    return java_properties.parse(data, "file")["sasl.password"]


@pytest.mark.parametrize("end", ["", "\n", "\r\n"], ids=repr)
@pytest.mark.parametrize("encoding", _MARKS)
def test_a_password_in_unicode_is_read_exactly(tmp_path, encoding, end):
    file = tmp_path / "password"
    for password in (*_OF_LATIN_1, *_OTHERS, "a"):
        file.write_bytes(_MARKS[encoding] + f"{password}{end}".encode(encoding))
        assert text.read(file).rstrip("\n") == secret_in("password_file", file) == password
        assert _in_properties(_MARKS[encoding] + f"sasl.password={password}{end}".encode(encoding)) == password


@pytest.mark.parametrize("password", _OF_LATIN_1)
def test_only_a_properties_file_may_be_in_latin_1(tmp_path, password):
    assert _in_properties(f"sasl.password={password}".encode("latin-1")) == password
    file = tmp_path / "password"
    file.write_bytes(password.encode("latin-1"))
    with pytest.raises(ConfigError, match="save it as UTF-8"):
        text.read(file)
    with pytest.raises(ValueError, match="save it as UTF-8"):
        secret_in("password_file", file)


@pytest.mark.parametrize(
    "data",
    [*("sasl.password=a".encode(name) for name in ("utf-16-le", "utf-16-be")), "sasl.password=a".encode("utf-16")[:-1]],
    ids=["little-endian without a mark", "big-endian without a mark", "cut off"],
)
def test_utf_16_is_not_guessed(tmp_path, data):
    (tmp_path / "file").write_bytes(data)
    for read in (text.read, java_properties.read):
        with pytest.raises(ConfigError, match="save it as UTF-8"):
            read(tmp_path / "file")


def test_a_properties_file_may_have_the_letters_of_windows():
    assert _in_properties("# East – “old”\nsasl.password=5€ä".encode("cp1252")) == "5€ä"
    assert _in_properties(b"sasl.password=\x81\xe4") == "\x81ä"


@pytest.mark.parametrize("data", [b"", codecs.BOM_UTF8])
def test_an_empty_file_has_no_entries_and_no_warning(caplog, data):
    assert (java_properties.parse(data, "file"), caplog.text) == ({}, "")
