"""The settings of a node: redis.conf and CONFIG.

    settings.py         the list of all settings: the class Config
    options.py          one option of redis.conf: names, kind, default
    kinds.py            simple kinds of values: numbers, texts, choices
    composite_kinds.py  kinds of values with several parts
    loading.py          reads configuration files and command line options
    in_sync.py          the settings that synchronous replication refuses
    rewriting.py        writes settings back into a configuration file

(Redis: redis.conf, CONFIG SET, CONFIG REWRITE.)
"""
