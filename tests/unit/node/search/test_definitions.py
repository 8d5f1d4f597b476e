"""FT.CREATE and FT.ALTER."""

import pytest

from trivet_node.search.definitions import IndexDefinition, altered, parse_create
from trivet_wire.errors import CommandError

VECTOR = "SCHEMA v VECTOR FLAT"


def created(text: str) -> IndexDefinition:
    return parse_create([b"ft.create", b"index", *text.encode().split()])


def test_options_of_the_index() -> None:
    definition = created("on json PREFIX 2 a: b: LANGUAGE German SCORE 0.5 STOPWORDS 1 Über NOHL SCHEMA $.t AS t TEXT")
    assert (definition.on_json, definition.language, definition.score) == (True, b"german", 0.5)
    assert definition.stop_words == {"über".encode()}
    assert [definition.covers(key) for key in (b"a:1", b"b:", b"c:1", b"a")] == [True, True, False, False]
    assert (definition.fields[0].path, definition.fields[0].name) == (b"$.t", b"t")


def test_only_a_tag_of_a_hash_has_a_default_separator() -> None:
    assert created("SCHEMA t TAG").fields[0].separator == b","
    assert created("ON JSON SCHEMA $.t TAG").fields[0].separator == b""


def test_a_field_may_have_the_name_of_an_option_that_cannot_stand_there() -> None:
    definition = created("SCHEMA t TEXT SORTABLE weight NUMERIC separator TAG")
    assert list(definition.fields_by_name) == [b"t", b"weight", b"separator"]


def test_an_added_field_survives_being_stored_even_with_the_name_of_an_option() -> None:
    before = created("SCHEMA t TEXT")
    after = altered(before, b"FT.ALTER index SCHEMA ADD weight NUMERIC SORTABLE".split())
    fields = parse_create(after.arguments()).fields
    assert [(each.name, each.kind, each.is_sortable) for each in fields] == [
        (b"t", b"TEXT", False),
        (b"weight", b"NUMERIC", True),
    ]
    assert len(before.fields) == 1


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("ON HASH", "No schema found"),
        ("SCHEMA", "Fields arguments are missing"),
        ("t TEXT", "Unknown argument `t`"),
        ("ON SET SCHEMA t TEXT", "Invalid rule type: SET"),
        ("PREFIX 9 a SCHEMA t TEXT", "Bad arguments for PREFIX: Expected an argument"),
        ("SCORE 2 SCHEMA t TEXT", "Invalid score"),
        ("LANGUAGE klingon SCHEMA t TEXT", "Invalid language"),
        ("SCHEMA t", "Field `t` does not have a type"),
        ("SCHEMA t WORDS", "Invalid field type for field `t`"),
        ("SCHEMA t TEXT u AS t TAG", "Duplicate field in schema - t"),
        ("SCHEMA t TEXT WEIGHT x", "Bad arguments for weight: Could not convert"),
        ("SCHEMA t TAG SEPARATOR ab", "Tag separator must be a single character"),
        ("SCHEMA t TAG INDEXMISSING NOINDEX", "Field cannot be defined with both"),
        ("ON JSON SCHEMA $.[ AS t TAG", "Invalid JSONPath '$.[' in attribute 't'"),
        (f"{VECTOR} 4 TYPE FLOAT32 DIM 2", "Missing mandatory parameter: cannot create FLAT index without specifying"),
        (f"{VECTOR} 2 DIM 0", "Bad arguments for vector similarity FLAT index `DIM`"),
        (f"{VECTOR} 2 DIM 40000", "Bad arguments for vector similarity FLAT index `DIM`: A vector is limited"),
        (f"{VECTOR} 2 M 16", "Bad arguments for algorithm FLAT: M"),
        (f"{VECTOR} 1 DIM", "Bad number of arguments for vector similarity index"),
        pytest.param("SCHEMA " + " ".join(f"f{at} TEXT" for at in range(129)), "Schema is limited to 128", id="texts"),
        pytest.param("SCHEMA " + " ".join(f"f{at} TAG" for at in range(1025)), "Schema is limited to 1024", id="tags"),
        ("TEMPORARY 5 SCHEMA t TEXT", "ERR Trivet does not support TEMPORARY"),
        ("SKIPINITIALSCAN SCHEMA t TEXT", "ERR Trivet does not support SKIPINITIALSCAN"),
        ("LANGUAGE chinese SCHEMA t TEXT", "ERR Trivet does not support LANGUAGE chinese"),
        ("SCHEMA t TEXT PHONETIC dm:en", "ERR Trivet does not support PHONETIC"),
        ("SCHEMA t GEOSHAPE", "ERR Trivet does not support GEOSHAPE"),
    ],
)
def test_errors(text: str, error: str) -> None:
    with pytest.raises(CommandError) as raised:
        created(text)
    assert raised.value.text.decode().startswith(error)
