"""Hooks for PyInstaller, which finds them by an entry point and prescribes the layout of this directory.

A frozen application has no Python to start. So it starts itself as the helper, with a flag.

hook-trivet_deploy.py adds the modules and files that PyInstaller cannot find by itself. rthooks.dat tells PyInstaller
to run rthooks/trivet_helper.py before the application's script. That file becomes the helper if it sees the flag.
"""

import os


def hook_directories() -> list[str]:
    return [os.path.dirname(__file__)]
