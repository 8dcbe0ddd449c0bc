"""Settings for Django's own tests, and a runner that records each result."""

import json
import os
import unittest
from typing import Any

DATABASES = {
    alias: {
        "ENGINE": os.environ["SUITE_ENGINE"],
        "NAME": f"{os.environ['SUITE_FILES']}/{alias}",
        "TEST": {"NAME": f"{os.environ['SUITE_FILES']}/test_{alias}"},
    }
    for alias in ("default", "other")
}
SECRET_KEY = "none"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
TEST_RUNNER = "suite_settings.Runner"


def _name(test: Any) -> str:
    return str(getattr(test, "test_case", test).id())


class Result(unittest.TextTestResult):
    """Records which tests ran."""

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.names: set[str] = set()

    def startTest(self, test: unittest.TestCase) -> None:
        super().startTest(test)
        self.names.add(_name(test))


def __getattr__(name: str) -> Any:
    # Django's runner needs settings, and these are they.
    if name != "Runner":
        raise AttributeError(name)
    from django.test.runner import DiscoverRunner

    class Runner(DiscoverRunner):  # type: ignore[misc]
        def get_resultclass(self) -> type[Result]:
            return Result

        def run_suite(self, suite: Any, **options: Any) -> Any:
            result = super().run_suite(suite, **options)
            skipped = {_name(test) for test, _ in result.skipped}
            failed = {_name(test) for test, _ in result.failures + result.errors}
            failed |= {_name(test) for test in result.unexpectedSuccesses}
            report = dict.fromkeys(result.names - skipped, "passes") | dict.fromkeys(
                failed, "fails"
            )
            with open(os.environ["SUITE_REPORT"], "w") as file:
                json.dump(report, file)
            return result

    return Runner
