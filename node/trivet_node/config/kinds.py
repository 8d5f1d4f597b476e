"""Kinds of settings with simple values: numbers, texts and choices.

A Kind parses the arguments of an option, and formats the value for CONFIG GET (`show`) and CONFIG REWRITE (`lines`).
"""

import re
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Final, Generic, TypeVar

from trivet_wire.config_text import config_line
from trivet_wire.memory_sizes import memory_text, parse_memory

T = TypeVar("T")

INT_MAX: Final = 2**31 - 1
UINT_MAX: Final = 2**32 - 1
LONG_MAX: Final = 2**63 - 1

# The number of digits is limited, because int() raises a plain ValueError for thousands of digits.
INTEGER: Final = re.compile(r"0|-?[1-9][0-9]{0,18}")
_OCTAL: Final = re.compile(r"[0-7]+")
_PERCENT: Final = re.compile(r"([0-9]{1,127})%")


class SettingError(ValueError):
    """A value is invalid. The message is the one of Redis."""


class Kind(ABC, Generic[T]):
    """Parses and formats values of type T."""

    # Whether the option takes several arguments. Otherwise it takes exactly one.
    many_words = False

    @abstractmethod
    def parse(self, words: list[str], current: T) -> T:
        """Return the new value. Raises SettingError."""

    @abstractmethod
    def show(self, value: T) -> str:
        """Return the text for CONFIG GET."""

    def merge(self, earlier: T, later: T) -> T:
        """Return the value of an option that a configuration file contains twice: here the later one."""
        return later

    def lines(self, name: str, value: T) -> list[str]:
        """Return the lines for redis.conf."""
        return [config_line(name, *self.show(value).split(" "))]


class YesNo(Kind[bool]):
    def parse(self, words: list[str], current: bool) -> bool:
        word = words[0].lower()
        if word not in ("yes", "no"):
            raise SettingError("argument must be 'yes' or 'no'")
        return word == "yes"

    def show(self, value: bool) -> str:
        return "yes" if value else "no"


class Integer(Kind[int]):
    """A decimal integer between `smallest` and `largest`."""

    def __init__(self, smallest: int, largest: int) -> None:
        self.smallest = smallest
        self.largest = largest

    def parse(self, words: list[str], current: int) -> int:
        if not INTEGER.fullmatch(words[0]) or not -(2**63) <= int(words[0]) < 2**63:
            raise SettingError("argument couldn't be parsed into an integer")
        value = int(words[0])
        if not self.smallest <= value <= self.largest:
            raise SettingError(f"argument must be between {self.smallest} and {self.largest} inclusive")
        return value

    def show(self, value: int) -> str:
        return str(value)


class Octal(Integer):
    """Permissions such as 700."""

    def parse(self, words: list[str], current: int) -> int:
        if not _OCTAL.fullmatch(words[0]):
            raise SettingError("argument couldn't be parsed as an octal number")
        value = int(words[0], 8)
        if not self.smallest <= value <= self.largest:
            raise SettingError(f"argument must be between {self.smallest:o} and {self.largest:o} inclusive")
        return value

    def show(self, value: int) -> str:
        return f"{value:o}"


class Memory(Integer):
    """A number of bytes, with or without a unit."""

    def parse(self, words: list[str], current: int) -> int:
        value = parse_memory(words[0])
        if value is None:
            raise SettingError("argument must be a memory value")
        if not self.smallest <= value <= self.largest:
            raise SettingError(f"argument must be between {self.smallest} and {self.largest} inclusive")
        return value

    def lines(self, name: str, value: int) -> list[str]:
        return [config_line(name, memory_text(value))]


class MemoryOrPercent(Memory):
    """A number of bytes, or a percentage. The value of a percentage is negative."""

    def parse(self, words: list[str], current: int) -> int:
        match = _PERCENT.fullmatch(words[0])
        if match is not None:
            if int(match[1]) > 100:
                raise SettingError("percentage argument must be less or equal to 100")
            return -int(match[1])
        if parse_memory(words[0]) is None:
            raise SettingError("argument must be a memory or percent value")
        return super().parse(words, current)

    def show(self, value: int) -> str:
        return f"{-value}%" if value < 0 else str(value)

    def lines(self, name: str, value: int) -> list[str]:
        return [config_line(name, self.show(value) if value < 0 else memory_text(value))]


class Text(Kind[str]):
    """Any string. `check` returns an error text, or an empty string if the value is valid."""

    def __init__(self, check: Callable[[str], str] | None = None) -> None:
        self.check = check

    def parse(self, words: list[str], current: str) -> str:
        wrong = self.check(words[0]) if self.check else ""
        if wrong:
            raise SettingError(wrong)
        return words[0]

    def show(self, value: str) -> str:
        return value

    def lines(self, name: str, value: str) -> list[str]:
        return [config_line(name, value, always_quoted=True)]


class Choice(Kind[str]):
    """One of the words in `choices`. Case does not matter. An empty default means no choice, and shows as the first."""

    def __init__(self, *choices: str) -> None:
        self.choices = choices

    def parse(self, words: list[str], current: str) -> str:
        return parse_choices(words, self.choices)[0]

    def show(self, value: str) -> str:
        return value or self.choices[0]

    def lines(self, name: str, value: str) -> list[str]:
        return super().lines(name, value) if value else []


class OomScoreKind(Choice):
    """How oom-score-adj applies. As in Redis, `relative` is another word for `yes`."""

    def parse(self, words: list[str], current: str) -> str:
        choice = super().parse(words, current)
        return "yes" if choice == "relative" else choice


class Choices(Kind[tuple[str, ...]]):
    """One or more of the words in `choices`. The value has them in the order of `choices`."""

    many_words = True

    def __init__(self, *choices: str) -> None:
        self.choices = choices

    def parse(self, words: list[str], current: tuple[str, ...]) -> tuple[str, ...]:
        given = parse_choices(words, self.choices)
        return tuple(choice for choice in self.choices if choice in given)

    def show(self, value: tuple[str, ...]) -> str:
        return " ".join(value)


class ShutdownOptions(Choices):
    """What to do at a signal."""

    def __init__(self) -> None:
        super().__init__("default", "save", "nosave", "now", "force")

    def parse(self, words: list[str], current: tuple[str, ...]) -> tuple[str, ...]:
        # `failover` is Valkey's. The error for a wrong word lists only those of Redis.
        options = super().parse(["default" if word.lower() == "failover" else word for word in words], current)
        if any(word.lower() == "failover" for word in words):
            options = (*options, "failover")
        if "save" in options and "nosave" in options:
            raise SettingError("shutdown options SAVE and NOSAVE can't be used simultaneously")
        # As in Redis, `default` has no effect beside other words.
        return options[1:] if options[0] == "default" and len(options) > 1 else options


class EventClasses(Kind[str]):
    """Letters of the classes of keyspace events (notify-keyspace-events)."""

    # In the order in which CONFIG GET shows them. `A` stands for all of these except `n`.
    classes: Final = "g$lshzxetdn"
    channels: Final = "KEm"

    def parse(self, words: list[str], current: str) -> str:
        given = set(words[0])
        if not given <= set(self.classes + self.channels + "A"):
            raise SettingError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
        if "A" in given or given >= set(self.classes) - {"n"}:
            shown = "An" if "n" in given else "A"
        else:
            shown = "".join(letter for letter in self.classes if letter in given)
        return shown + "".join(letter for letter in self.channels if letter in given)

    def show(self, value: str) -> str:
        # An `A` hides the `n`, although it is in effect. (Redis: keyspaceEventsFlagsToString.)
        return value.replace("n", "") if "A" in value else value

    def lines(self, name: str, value: str) -> list[str]:
        return [config_line(name, value, always_quoted=True)]


def parse_choices(words: list[str], choices: tuple[str, ...]) -> list[str]:
    """Return `words` in lower case. Raises SettingError if one of them is not in `choices`."""
    lowered = [word.lower() for word in words]
    if not lowered or not set(lowered) <= set(choices):
        raise SettingError("argument(s) must be one of the following: " + ", ".join(choices))
    return lowered
