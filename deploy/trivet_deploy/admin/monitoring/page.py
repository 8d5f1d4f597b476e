"""The live page of `trivet metrics` as HTML. It needs no other file."""

from collections.abc import Collection, Sequence
from typing import Final

import jinja2

from trivet_deploy.admin.monitoring import views
from trivet_deploy.admin.monitoring.charts import history_charts, slot_shares
from trivet_deploy.admin.monitoring.history import Period
from trivet_deploy.admin.monitoring.overview import overview
from trivet_deploy.admin.monitoring.report import findings_view, status, summary
from trivet_deploy.admin.monitoring.views import View, failovers_view
from trivet_deploy.model.health import check
from trivet_deploy.model.sample import FleetSample
from trivet_wire.slots import SLOT_COUNT

_TEMPLATE: Final = jinja2.Environment(
    loader=jinja2.PackageLoader(__package__, "."), autoescape=True, trim_blocks=True, lstrip_blocks=True
).get_template("page.html", globals={"views": views, "slot_count": SLOT_COUNT})


def live_page(
    name: str,
    samples: tuple[FleetSample, FleetSample],
    periods: Sequence[Period],
    ignored: Collection[str] = (),
    more: Sequence[View] = (),
) -> str:
    """Return the page of the servers called `name`. `samples` are the last two, and `more` are further tables."""
    before, now = samples
    findings = check(now, ignored)
    tables = [findings_view(findings), overview(before, now), failovers_view(now.failovers)]
    return _TEMPLATE.render(
        title=f"Trivet: {name}",
        status=status(findings),
        summary=summary(findings),
        shares=slot_shares(now),
        charts=history_charts(periods),
        tables=[*(view for view in tables if view.rows), *more],
    )


def table_page(name: str, view: View) -> str:
    """Return a page with only one table."""
    return _TEMPLATE.render(title=f"Trivet: {name}", tables=[view])
