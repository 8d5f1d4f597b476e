"""Random schemas, documents and valid queries for FT.SEARCH. Few words and values, so that they meet often."""

import struct
from random import Random
from typing import Any

_WORDS = str.split(
    "run runs running runner ran jump jumped jumping fox foxes box quick quickly the and Éclair éclairs straße 42 "
    r"snake_case new\-york"
)
_TAGS = ["red", "Red", "green", "grey", "dark red", "a-b", "Ünï", "42"]
_FORMATS = {"FLOAT32": "f", "FLOAT64": "d", "FLOAT16": "e", "INT8": "b", "UINT8": "B", "BFLOAT16": "f"}
_CENTERS = [(13.4, 52.5), (179.9, -16.0), (-179.9, -16.0), (20.0, 84.0)]
_DIMENSIONS = 3


class Samples:
    def __init__(self, random: Random, on_json: bool) -> None:
        self.random = random
        self.on_json = on_json
        self._element_type = random.choice(sorted(_FORMATS))
        self._text_fields = random.choice([["title"], ["title", "body"]])

    def create(self, name: str) -> list[bytes]:
        """Return an FT.CREATE for the keys that begin with `doc:`."""
        choice = self.random.choice
        vector = f"TYPE {self._element_type} DIM {_DIMENSIONS} DISTANCE_METRIC {choice(['L2', 'IP', 'COSINE'])}"
        fields = {
            "title": f"TEXT WEIGHT {choice([1, 2, 10])} INDEXEMPTY {choice(['', 'SORTABLE', 'SORTABLE UNF'])}",
            "body": f"TEXT {choice(['', 'NOSTEM'])}",
            "color": f"TAG INDEXMISSING INDEXEMPTY {choice(['', 'CASESENSITIVE', 'SEPARATOR ,', 'SORTABLE'])}",
            "price": f"NUMERIC INDEXMISSING {choice(['', 'SORTABLE'])}",
            "place": "GEO",
            "vector": f"VECTOR {choice(['FLAT', 'HNSW'])} 6 {vector}",
        }
        if "body" not in self._text_fields:
            del fields["body"]
        paths = {name: f"$.{name}{'[*]' * (name == 'vector')} AS {name}" if self.on_json else name for name in fields}
        schema = " ".join(f"{paths[name]} {options}" for name, options in fields.items())
        return (
            f"FT.CREATE {name} ON {'JSON' if self.on_json else 'HASH'} PREFIX 1 doc: SCHEMA {schema}".encode().split()
        )

    def document(self) -> dict[Any, Any]:
        """Return the fields of a hash, or a JSON tree. A few have a value that cannot be indexed."""
        makers = {"title": self._text, "body": self._text, "color": self._tags, "price": self._price}
        makers["place"] = lambda: "{:.4f},{:.4f}".format(*self._place())
        fields: dict[str, Any] = {"other": "x"}
        for name, make in makers.items():
            if self.random.random() < 0.85:
                is_several = self.on_json and self.random.random() < 0.2
                fields[name] = [*(make() for _ in range(self.random.randrange(3))), None] if is_several else make()
        if self.random.random() < 0.85:
            count = self.random.choice([1, 1, 1, 2])
            fields["vector"] = [self._vector() for _ in range(count)] if self.on_json else self._blob()
        if self.random.random() < 0.05:
            fields[self.random.choice(["price", "place"])] = "unfit"
        if self.on_json:
            return fields
        return {name.encode(): each if isinstance(each, bytes) else str(each).encode() for name, each in fields.items()}

    def search(self, name: str) -> list[bytes]:
        """Return an FT.SEARCH without SORTBY, LIMIT or options about its reply."""
        dialect = self.random.choice([1, 2, 2])
        query = "*" if self.random.random() < 0.08 else self._expression(2, dialect)
        if dialect == 2 and self.random.random() < 0.2:
            query = f"({query})=>[KNN {self.random.choice([0, 1, 3, 7, 1000])} @vector $blob AS distance]"
        options = ["VERBATIM", "SLOP 1", "INORDER", "SLOP 0 INORDER", "INFIELDS 1 title", "FILTER price 2 (8"]
        option = self.random.choice([*options, "INKEYS 3 doc:1 doc:2 doc:3", *[""] * 12])
        last = [*f"{option} DIALECT {dialect} PARAMS 2 blob".encode().split(), self._blob()]
        return [b"FT.SEARCH", name.encode(), query.encode(), *last]

    def _text(self) -> Any:
        words = self.random.choices(_WORDS, k=self.random.randrange(7))
        return self.random.choice([" ", " ", ", ", "-"]).join(words)

    def _tags(self) -> Any:
        return self.random.choice([",", " , "]).join(self.random.sample(_TAGS, self.random.choice([0, 1, 1, 1, 2])))

    def _price(self) -> Any:
        return self.random.choice([self.random.randrange(10), self.random.randrange(-40, 100) / 8])

    def _place(self) -> tuple[float, float]:
        longitude, latitude = self.random.choice(_CENTERS)
        return longitude + self.random.uniform(-0.09, 0.09), latitude + self.random.uniform(-0.5, 0.5)

    def _vector(self) -> list[int]:
        return [self.random.randrange(0 if self._element_type == "UINT8" else -3, 4) for _ in range(_DIMENSIONS)]

    def _blob(self) -> bytes:
        elements = [struct.pack("<" + _FORMATS[self._element_type], each) for each in self._vector()]
        return b"".join(each[2:] if self._element_type == "BFLOAT16" else each for each in elements)

    def _expression(self, depth: int, dialect: int) -> str:
        kind = self.random.randrange(10)
        if depth == 0 or kind < 3:
            return self._filter(dialect) if self.random.random() < 0.45 else self._words(dialect)
        parts = [f"({self._expression(depth - 1, dialect)})" for _ in range(self.random.choice([2, 2, 3]))]
        if kind < 7:
            return (" " if kind < 5 else " | ").join(parts)
        if kind == 7:
            return f"({parts[0]} {parts[1]})=>{{$weight: 2.5; $slop: 2; $inorder: {self.random.randrange(2)}}}"
        return f"{'-' if kind == 8 else '~'}{parts[0]}"

    def _words(self, dialect: int) -> str:
        a, b, c = self.random.choices(_WORDS, k=3)
        part = self.random.choice(["ru", "jump", "ox", "r", "écl", "ing", "n"])
        forms = [a, a, f"{a} {b}", f"{a}|{b}", f'"{a} {b}"', f'"{a} {b} {c}"', f"{part}*", f"*{part}", f"*{part}*"]
        forms += [f"%{a}%", f"%%{part}%%", *([f"w'?{part}*'", f"w'*{part}?*?'", '""'] if dialect == 2 else [])]
        form = self.random.choice(forms)
        names = "title" if form == '""' else self.random.choice(self._text_fields)
        return f"@{names}:({form})" if self.random.random() < 0.3 else form

    def _filter(self, dialect: int) -> str:
        choice = self.random.choice
        tags = [tag.replace("-", r"\-") for tag in _TAGS] + ["gr*", "*ed", "*re*"]
        low, high = sorted([self._price(), self._price()])
        forms = [
            f"@color:{{{choice(tags)}}}",
            f"@color:{{{choice(tags)} | {choice(tags)}}}",
            f"@price:[{choice(['', '('])}{low} {choice(['', '('])}{high}]",
            f"@price:[-inf {choice([high, '+inf'])}]",
            "@place:[{:.4f} {:.4f} {}]".format(*self._place(), choice(["500 m", "30 km", "60 mi", "9000 km"])),
        ]
        if dialect == 2:
            forms += [f"@price {choice(['==', '!=', '<', '<=', '>', '>='])} {low}", "@color:{\"\" | w'?re*'}"]
            forms += [
                f"ismissing(@{choice(['color', 'price'])})",
                f"@vector:[VECTOR_RANGE {choice([0, 0.6, 9])} $blob]",
            ]
        return choice(forms)
