"""JSON documents and their paths. (Redis: RedisJSON 8.8.)

    documents.py                  the value of a key: text if it is small, else a tree
    trees.py sizes.py             trees of plain Python objects; their memory and its limits
    text.py text_errors.py        between text and tree; what is wrong with a text
    pieces.py                     parses a long text in steps
    paths.py                      what callers need to parse a path, and to find its matches
    path_parser.py steps.py       the grammar of paths; what each step and each filter selects
    regex.py budget.py            regular expressions in linear time; the limit on the work of a path
    edits.py numbers.py           changes of a document; arithmetic, and narrow floats
    freeing.py                    frees a large tree in steps
    errors.py                     the error, and texts that several files need

A tree consists of dict, list, str, int, float, bool and None. An int fits into 64 bits, signed or unsigned, a float is
finite, and a str has no surrogates. No container is part of a tree twice, or of two documents.
"""
