"""The query language of RediSearch: text becomes one tree, which knows the schema but no index.

options    the arguments beside the text that say how to read it
lexer      text to tokens
tokens     a position in the tokens, with the values of parameters
parser     tokens to the tree, by the precedence of the dialect
filters    what stands in braces and brackets: tags, numbers, places and vectors
patterns   which words a prefix, wildcard or fuzzy word stands for
tree       the nodes
"""
