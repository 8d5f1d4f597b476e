"""The values of `--trivet-at`."""

import pytest

from trivet_deploy.pytest_plugin.targets import parse_targets


@pytest.mark.parametrize(
    ("values", "groups"),
    [
        ("cache:6379 broker:6379 cache:6380", ["cache:6379", "broker:6379", "cache:6380"]),
        ("redis://localhost/0 valkey://127.0.0.1:6379/1?protocol=3 [::1]:6379 redis://", ["localhost:6379"]),
        ("a:1 b:1 c:1 a:1,c:1", ["a:1 c:1", "b:1"]),
        ("cluster=a:1 redis+cluster://a:2,a:3 redis+cluster://:word@a:4", ["a:1 a:2 a:3", "a:4"]),
        ("sentinel://a/0;sentinel://b/0", ["a:26379 b:26379"]),
        ("sentinels=a:1/shop sentinels=a:2 sentinels=b:1/jobs primary=c:1", ["a:1 a:2", "b:1 c:1"]),
    ],
)
def test_addresses_form_groups(values, groups):
    targets = parse_targets(values.split()).values()
    assert [" ".join(f"{host}:{port}" for host, port in each.roles) for each in targets] == groups


@pytest.mark.parametrize(
    ("value", "arguments"),
    [
        ("redis://:p%2Fa:s@s@a", {"password": "p/a:s@s"}),
        ("redis://default:word@a", {"password": "word"}),
        ("redis://a?password=word", {"password": "word"}),
        ("redis://app@a", {"settings": {'user "app"': "on nopass ~* &* +@all"}}),
        ("redis+sentinel://a/0/shop", {"service_name": "shop"}),
        ("sentinels=redis://a/1?master_name=shop", {"service_name": "shop"}),
    ],
)
def test_a_url_gives_the_arguments_of_its_servers(value, arguments):
    assert [each.arguments() for each in parse_targets([value]).values()] == [arguments]


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        *((value, "takes an address") for value in ("6379", "a:0", "shop=a:1", "http://a:1", "a:1/shop", "a:1,")),
        ("redis://:secret@a:99999?password=secret", "takes an address"),
        ("rediss://:secret@a", "neither TLS"),
        ("a:1 cluster=a:1", "two kinds of server for a:1"),
        ("redis://:secret@a redis://:other@a", "two passwords for a:6379"),
        ("sentinels=a:1/shop sentinels=a:1/jobs", "two service names for a:1"),
    ],
)
def test_a_wrong_value_is_named_without_its_password(values, problem):
    with pytest.raises(pytest.UsageError, match=problem) as raised:
        parse_targets(values.split())
    assert "secret" not in str(raised.value)
