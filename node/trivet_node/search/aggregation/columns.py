"""Follows the names through a pipeline: which ones a step may use, and which come from the document.

Before the first GROUPBY, a step may use

    what the query yields (distances, __score), and what LOAD and APPLY have named
    a SORTABLE field, whose text is in lower case unless the field is UNF
    any field of the schema, if the step is SORTBY or GROUPBY, or if LOAD * has loaded a whole hash

A field that a step uses in this way also appears in the reply. After GROUPBY, only its properties and reducers exist.
Only a shard has the documents, so all fields are loaded there, wherever their LOAD stands.
"""

from dataclasses import dataclass
from typing import final

from trivet_node.search.aggregation.steps import Apply, Arrange, Group, Rename, Step
from trivet_node.search.aggregation.syntax import Load
from trivet_node.search.arguments import shown
from trivet_node.search.definitions import IndexDefinition
from trivet_wire.errors import CommandError


@dataclass(frozen=True)
class Source:
    """`path` is a name of the schema, a field of a hash, a JSON path or __key."""

    path: bytes
    is_sort_value: bool = False


@final
class Columns:
    def __init__(self, definition: IndexDefinition, yielded: list[bytes]) -> None:
        self._definition = definition
        # The steps without LOAD.
        self.steps: list[Step] = []
        # The names that exist after the last step, in the order of the reply.
        self.names: dict[bytes, None] = dict.fromkeys(yielded)
        self.sources: dict[bytes, Source] = {}
        self.loads_all = False
        self.is_grouped = False
        # The names whose value is still that of a SORTABLE field. LOAD replaces such a value, and no other.
        self._sort_values: set[bytes] = set()

    def add(self, step: Step | Load) -> None:
        """Raises CommandError if the step uses a name that does not exist."""
        if isinstance(step, Load):
            self._load(step)
            return
        if isinstance(step, Group):
            self._group(step)
        elif isinstance(step, Arrange):
            self._require(step.names(), True, b"Property `%b` not loaded nor in schema")
        else:
            has_whole_hash = self.loads_all and not self._definition.on_json
            self._require(step.names(), has_whole_hash, b"Property `%b` not loaded nor in pipeline")
        if isinstance(step, Apply):
            self.names[step.alias] = None
            self._sort_values.discard(step.alias)
        self.steps.append(step)

    def _load(self, load: Load) -> None:
        if self.is_grouped:
            raise CommandError(b"LOAD cannot be applied after projectors or reducers")
        self.loads_all = self.loads_all or load.fields is None
        for path, name in load.fields or ():
            if name not in self.names:
                self.names[name] = None
                self.sources[name] = Source(path)
            elif name in self._sort_values:
                self._sort_values.remove(name)
                self.sources[b"\0" + name] = Source(path)
                self.steps.append(Rename(b"\0" + name, name))

    def _group(self, group: Group) -> None:
        self._require(group.properties, True, b"No such property `%b`")
        self._require(group.names(), True, b"Property is not present in document or pipeline: `%b`")
        self.is_grouped = True
        self.names = {}
        for name in group.properties + [reducer.alias for reducer in group.reducers]:
            if name in self.names:
                raise CommandError(b"Property `%b` specified more than once" % shown(name))
            self.names[name] = None

    def _require(self, names: list[bytes], may_load: bool, error: bytes) -> None:
        for name in names:
            if name in self.names:
                continue
            field = None if self.is_grouped else self._definition.field(name)
            if field is None or not (may_load or field.is_sortable):
                raise CommandError(error % shown(name))
            self.names[name] = None
            is_sort_value = field.is_sortable and (self._definition.on_json or not self.loads_all)
            self.sources[name] = Source(name, is_sort_value)
            if is_sort_value:
                self._sort_values.add(name)
