# Generated from trivet_client/redis_py/ by generate.py. Do not edit.
"""The blocking forms of the modules behind the classes."""
