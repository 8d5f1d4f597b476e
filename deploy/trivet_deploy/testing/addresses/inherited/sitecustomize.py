"""Python runs this at its start. That Python need not have Trivet, so this loads the modules by their paths."""

import importlib.machinery
import importlib.util
import os
import sys


def _run(spec: "importlib.machinery.ModuleSpec | None") -> None:
    if spec is not None and spec.loader is not None:
        sys.modules[spec.name] = module = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)


if __name__ == "sitecustomize":
    _here = os.path.dirname(__file__)
    _run(importlib.util.spec_from_file_location("_trivet_redirection", os.path.join(_here, "..", "redirection.py")))
    sys.modules["_trivet_redirection"].inherit()
    _run(importlib.util.spec_from_file_location("_trivet_native", os.path.join(_here, "..", "native.py")))
    sys.modules["_trivet_native"].redirect_glide(sys.modules["_trivet_redirection"].for_native_code)
    # This file hides the one that the system or the user has.
    sys.path[:] = [each for each in sys.path if each != _here]
    _run(importlib.machinery.PathFinder.find_spec(__name__))
