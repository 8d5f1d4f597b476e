"""What embedded servers import by name or from compiled modules, and the files that they read."""  # noqa: N999

import importlib.metadata
from typing import Any

from trivet_deploy import _MODULES


def hook(api: Any) -> None:
    tools = importlib.import_module("PyInstaller.utils.hooks")
    api.add_imports(*(f"trivet_deploy.{name}" for name in _MODULES.values()))
    api.add_imports(
        "trivet_deploy.testing.in_process.embedded.process.main", "_time_machine", *tools.collect_submodules("librt")
    )
    api.add_datas(tools.copy_metadata("trivet"))
    for package in ("trivet_wire", "trivet_node", "trivet_sentinel", "trivet_proxy"):
        api.add_imports(*tools.collect_submodules(package))
        api.add_datas(tools.collect_data_files(package, includes=["**/*.lua", "**/*.json"]))
    # The library that the modules of a compiled build share.
    for file in importlib.metadata.files("trivet") or ():
        if "__mypyc." in file.name:
            api.add_imports(".".join([*file.parts[:-1], file.name.partition(".")[0]]))
