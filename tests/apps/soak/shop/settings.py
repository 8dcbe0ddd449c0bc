"""The database is set up as in docs/guides/frameworks.md#django."""

import json
import os

import quorumlite

from . import DATABASES as NAMES

options = json.loads(os.environ["SHOP_OPTIONS"])
DATABASES = {
    name: {
        "ENGINE": "quorumlite.django",
        "NAME": os.environ["SHOP_DATA"],
        "OPTIONS": {
            **options,
            "db": name,
            "backups": quorumlite.Backups(**options["backups"]),
            "transaction_mode": "IMMEDIATE",
            "timeout": 20,
            "node_timeout": 25,
        },
    }
    for name in NAMES
}
DATABASES["default"] = DATABASES["main"].copy()
# Each request sets the option "db" of this one.
DATABASES["tenant"] = DATABASES["main"].copy()

ALLOWED_HOSTS = ["*"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["soak.shop"]
ROOT_URLCONF = "soak.shop.views"
SECRET_KEY = "this project signs nothing"
TIME_ZONE = "UTC"
