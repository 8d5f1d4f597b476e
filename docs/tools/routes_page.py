"""Write the table of commands without keys in docs/specification/routes.md: `make docs`. The text around it stays."""

from pathlib import Path
from typing import Final

from trivet_client.routes import ROWS

PAGE: Final = Path(__file__).parents[1] / "specification/routes.md"
_BEGIN: Final = "<!-- routes -->"
_END: Final = "<!-- end of the routes -->"


def routes_page() -> str:
    page = PAGE.read_text()
    lines = ["| commands | goes to | reply or remedy |", "| --- | --- | --- |"]
    for names, route in ROWS:
        commands = ", ".join(f"`{name.replace('|', ' ')}`" for name in names.split())
        lines.append(f"| {commands} | {route.reach.value} | {route.note} |")
    table = "\n".join(lines)
    return f"{page[: page.index(_BEGIN)]}{_BEGIN}\n\n{table}\n\n{page[page.index(_END) :]}"


if __name__ == "__main__":
    PAGE.write_text(routes_page())
