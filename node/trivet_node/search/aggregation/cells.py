"""Rows stored by column. A dictionary for each row would cost several times as much as loading and grouping it."""

from typing import Final, TypeAlias, final

from trivet_node.search.aggregation.selection import Selection
from trivet_node.search.aggregation.values import Fields, Value
from trivet_node.values.progress import PROGRESS, with_progress

# The key of the row's document, which is empty for a group, and the row's fields.
Row: TypeAlias = tuple[bytes, Fields]

# Fills the cell of a field that a row lacks. It counts as null for all code that does not look for it.
ABSENT: Final = Selection(None, b"")


@final
class Cells:
    """A row is a place in `keys` and in each column. `places` has those that count, in the order of the pipeline."""

    def __init__(self, keys: list[bytes]) -> None:
        self.keys = keys
        self.places = list(range(len(keys)))
        self.columns: dict[bytes, list[Value]] = {}

    def column(self, name: bytes) -> list[Value]:
        """Return the values of a field. If no row has it yet, add it."""
        if name not in self.columns:
            self.columns[name] = [ABSENT] * len(self.keys)
        return self.columns[name]

    def extend(self, other: "Cells") -> None:
        """Append the keys and values of cells with the same fields. `places` stays as it is."""
        for name, values in other.columns.items():
            self.column(name).extend(values)
        self.keys.extend(other.keys)

    def add_to(self, rows: list[Row]) -> None:
        """Give the row at each place the fields that it lacks."""
        for name, values in self.columns.items():
            for at in self.places:
                if values[at] is not ABSENT:
                    rows[at][1].setdefault(name, values[at])
            PROGRESS.step_items(len(self.places))

    def rows(self) -> list[Row]:
        """Return the row at each place, also at those that do not count."""
        rows: list[Row] = [(key, {}) for key in with_progress(self.keys)]
        self.add_to(rows)
        return rows


def cells_of(rows: list[Row], names: list[bytes]) -> Cells:
    cells = Cells([row[0] for row in rows])
    cells.columns = {name: [row[1].get(name, ABSENT) for row in rows] for name in names}
    return cells
