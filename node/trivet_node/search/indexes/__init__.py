"""The index of each type of field. A document is a small number here, and a set of documents a roaring bitmap.

base      what the index of every field can do
tables    a dictionary and a sorted list that grow without long pauses
terms     the documents of each word or tag
text      TEXT fields
tags      TAG fields
numbers   NUMERIC fields
places    GEO fields
vectors   VECTOR fields. Only this module imports numpy
blas      loads numpy with one thread
"""
