"""The tree of a query. Parameters are resolved, words are normalized, and fields are those of the definition."""

from typing import Final, final

from trivet_node.search.definitions import FieldDefinition

PREFIX: Final = 0
SUFFIX: Final = 1
INFIX: Final = 2
WILDCARD: Final = 3
FUZZY: Final = 4

# Any distance between the words of an And.
NO_SLOP: Final = -1


@final
class Pattern:
    """Stands for many words or tags. `edits` is the Levenshtein distance that FUZZY allows."""

    def __init__(self, kind: int, text: bytes, edits: int = 0) -> None:
        self.kind: int = kind
        self.text: bytes = text
        self.edits: int = edits


class Node:
    def __init__(self) -> None:
        # A factor for the score.
        self.weight: float = 1.0
        # Whether the node has a field or attributes of its own, so that its neighbors must not join its children.
        self.is_closed: bool = False


@final
class Everything(Node):
    pass


@final
class Nothing(Node):
    pass


@final
class Word(Node):
    """A word in one of the TEXT fields at `positions`. With a `stem`, the other words of that stem match too."""

    def __init__(self, text: bytes, positions: tuple[int, ...], stem: bytes | None) -> None:
        super().__init__()
        self.text: bytes = text
        self.positions: tuple[int, ...] = positions
        self.stem: bytes | None = stem


@final
class Words(Node):
    """Any word that fits a pattern, in one of the TEXT fields at `positions`."""

    def __init__(self, pattern: Pattern, positions: tuple[int, ...]) -> None:
        super().__init__()
        self.pattern: Pattern = pattern
        self.positions: tuple[int, ...] = positions


@final
class And(Node):
    """All children. Between their words stand at most `slop` others. A phrase has slop 0 and is in order."""

    def __init__(self, children: list[Node], slop: int = NO_SLOP, in_order: bool = False) -> None:
        super().__init__()
        self.children: list[Node] = children
        self.slop: int = slop
        self.in_order: bool = in_order
        self.is_phrase: bool = False


@final
class Or(Node):
    def __init__(self, children: list[Node]) -> None:
        super().__init__()
        self.children: list[Node] = children


@final
class Not(Node):
    def __init__(self, child: Node) -> None:
        super().__init__()
        self.child: Node = child


@final
class Maybe(Node):
    """Matches every document, and adds the score of its child."""

    def __init__(self, child: Node) -> None:
        super().__init__()
        self.child: Node = child


@final
class Tags(Node):
    """Any of the tags, or any tag that fits one of the patterns."""

    def __init__(self, field: FieldDefinition) -> None:
        super().__init__()
        self.field: FieldDefinition = field
        self.tags: list[bytes] = []
        self.patterns: list[Pattern] = []


@final
class Range(Node):
    """Numbers from `low` to `high`, both included. An exclusive bound has become the next double."""

    def __init__(self, field: FieldDefinition, low: float, high: float) -> None:
        super().__init__()
        self.field: FieldDefinition = field
        self.low: float = low
        self.high: float = high


@final
class Circle(Node):
    def __init__(self, field: FieldDefinition, longitude: float, latitude: float, radius_m: float) -> None:
        super().__init__()
        self.field: FieldDefinition = field
        self.longitude: float = longitude
        self.latitude: float = latitude
        self.radius_m: float = radius_m


@final
class Missing(Node):
    def __init__(self, field: FieldDefinition) -> None:
        super().__init__()
        self.field: FieldDefinition = field


@final
class Keys(Node):
    def __init__(self, keys: list[bytes]) -> None:
        super().__init__()
        self.keys: list[bytes] = keys


@final
class VectorRange(Node):
    """Vectors up to `radius` from `blob`. `name` is that of the distance in a result, or empty."""

    def __init__(self, field: FieldDefinition, blob: bytes, radius: float) -> None:
        super().__init__()
        self.field: FieldDefinition = field
        self.blob: bytes = blob
        self.radius: float = radius
        self.name: bytes = b""


@final
class Nearest:
    """KNN: of the documents that match, only the `count` nearest to `blob`. `name` is that of the distance."""

    def __init__(self, field: FieldDefinition, blob: bytes, count: int) -> None:
        self.field: FieldDefinition = field
        self.blob: bytes = blob
        self.count: int = count
        self.name: bytes = b""


@final
class Query:
    def __init__(self, root: Node, nearest: Nearest | None, distance_names: list[bytes], scorer: bytes) -> None:
        self.root: Node = root
        self.nearest: Nearest | None = nearest
        self.distance_names: list[bytes] = distance_names
        self.scorer: bytes = scorer


def nodes_of(root: Node) -> list[Node]:
    """Return all nodes of a tree."""
    nodes: list[Node] = []
    waiting = [root]
    while waiting:
        node = waiting.pop()
        nodes.append(node)
        if isinstance(node, (And, Or)):
            waiting += node.children
        elif isinstance(node, (Not, Maybe)):
            waiting.append(node.child)
    return nodes
