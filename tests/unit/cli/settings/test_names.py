"""The names that keys get as variables."""

import pytest

from minicloud.cli.settings.names import MAX_NAMED, InvalidSettings, keys_by_name


@pytest.mark.parametrize(
    ("key", "name"),
    [
        ("shop/db/host", "DB_HOST"),
        ("shop/DB_HOST", "DB_HOST"),
        ("shop/log-level", "LOG_LEVEL"),
        ("shop/server.port", "SERVER_PORT"),
        ("shop/db__pool size", "DB__POOL_SIZE"),
        ("shop/a=b", "A_B"),
        ("shop/shop/s3", "SHOP_S3"),
    ],
)
def test_a_name_has_capitals_digits_and_underscores(key: str, name: str) -> None:
    assert keys_by_name([key], "shop/") == {name: key}
    assert keys_by_name([key], "shop/", "App_") == {f"App_{name}": key}


def test_folder_keys_are_left_out() -> None:
    assert keys_by_name(["shop/", "shop/db/", "shop/db/host"], "shop/") == {"DB_HOST": "shop/db/host"}


def test_two_keys_with_one_name_are_both_named() -> None:
    with pytest.raises(InvalidSettings, match="'shop/db-host' and 'shop/db/host' both give DB_HOST"):
        keys_by_name(["shop/db-host", "shop/db/host"], "shop/")


@pytest.mark.parametrize("key", ["shop/größe", "shop/\N{LATIN SMALL LETTER LONG S}hell", "shop/2fa"])
def test_a_name_that_a_shell_cannot_read_is_refused(key: str) -> None:
    with pytest.raises(InvalidSettings, match=key):
        keys_by_name([key], "shop/")


def test_a_digit_may_follow_the_name_prefix() -> None:
    assert keys_by_name(["shop/2fa"], "shop/", "APP_") == {"APP_2FA": "shop/2fa"}


def test_a_message_lists_only_the_first_faults() -> None:
    with pytest.raises(InvalidSettings) as caught:
        keys_by_name([f"shop/{number}" for number in range(MAX_NAMED + 3)], "shop/")
    assert caught.value.message.count("begins with a digit") == MAX_NAMED
    assert caught.value.message.endswith("and 3 more")


@pytest.mark.parametrize(
    ("key", "name"),
    [
        ("shop/Logging/LogLevel/Microsoft.AspNetCore", "Logging__LogLevel__Microsoft.AspNetCore"),
        ("shop/TF_VAR_region", "TF_VAR_region"),
        ("shop/mail__options__host", "mail__options__host"),
        ("shop/log-level", "log-level"),
    ],
)
def test_a_kept_name_loses_only_its_slashes(key: str, name: str) -> None:
    assert keys_by_name([key], "shop/", keeps_names=True) == {name: key}
    assert keys_by_name([key], "shop/", "App_", keeps_names=True) == {f"App_{name}": key}


@pytest.mark.parametrize("key", ["shop/PATH=x", "shop/pool size", "shop/f%%", "shop/größe", "shop/2fa"])
def test_a_name_that_cannot_be_kept_is_refused(key: str) -> None:
    with pytest.raises(InvalidSettings, match=key):
        keys_by_name([key], "shop/", keeps_names=True)


def test_a_slash_and_two_underscores_give_one_kept_name() -> None:
    with pytest.raises(InvalidSettings, match="both give db__host"):
        keys_by_name(["shop/db/host", "shop/db__host"], "shop/", keeps_names=True)
