"""Which containers a drill kills. tests/docker/test_drill_compose.py has real ones."""

import attrs
import pytest

from trivet_deploy.drills.application import containers
from trivet_deploy.drills.targets.kinds import TARGETS
from trivet_deploy.drills.targets.target import Ability


@pytest.mark.parametrize(
    ("variable", "is_killed"),
    [
        ("BROKER_URL=redis://:1234@172.17.0.1:4100/1", True),
        ("SENTINEL=172.17.0.1:4102", True),
        ("REDIS_URL=redis://172.17.0.1:41000", False),
        ("REDIS_URL=redis://ada:1234@elsewhere:4100", False),
    ],
)
async def test_a_new_container_is_killed_if_any_variable_has_an_address(monkeypatch, variable, is_killed):
    running = ["earlier"]

    def docker(verb, *arguments):
        if verb == "kill":
            running.remove(arguments[0])
        return "\n".join(running) if verb == "ps" else f"PATH=/bin\n{variable}\n"

    monkeypatch.setattr(containers, "ask_docker", docker)
    async with containers.containers_ended(["redis://ada:1234@172.17.0.1:4100", "172.17.0.1:4101,172.17.0.1:4102"]):
        running.append("new")
    assert running == ["earlier"] + ["new"] * (not is_killed)


@pytest.mark.parametrize("ports", [{}, {"port": 7001}, {"endpoint_port": 6379}])
def test_a_target_knows_whether_others_can_know_its_ports(ports):
    kind = TARGETS["no-cluster"]
    kind = attrs.evolve(kind, layout=attrs.evolve(kind.layout, **ports))
    assert kind.make({}, Ability(0)).has_chosen_ports == bool(ports)
