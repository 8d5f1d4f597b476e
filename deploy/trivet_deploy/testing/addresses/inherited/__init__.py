"""This directory is on the PYTHONPATH of subprocesses, so it must have no other module than sitecustomize.py."""
