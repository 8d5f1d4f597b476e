"""Commands of JSON documents. (Redis: RedisJSON 8.8.)

    get.py describing.py       JSON.GET and JSON.MGET; the commands that describe values
    writing.py                 the commands that set, merge and delete values
    scalars.py arrays.py       the commands that change numbers, booleans, strings and arrays
    lookup.py replies.py       find documents and parse arguments; values as replies

With a JSONPath, a reply has an element for each match, which is null if the match has the wrong type. With a legacy
path it is the result for one match, or an error. The details differ from command to command, as they do in RedisJSON.
"""
