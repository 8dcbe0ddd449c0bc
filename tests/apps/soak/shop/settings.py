"""The database is set up as in docs/guides/django.md."""

import json
import os

import quorumlite

options = json.loads(os.environ["SHOP_OPTIONS"])
DATABASES = {
    "default": {
        "ENGINE": "quorumlite.django",
        "NAME": os.environ["SHOP_DATA"],
        "OPTIONS": {
            **options,
            "backups": quorumlite.Backups(**options["backups"]),
            "transaction_mode": "IMMEDIATE",
            "timeout": 20,
            "node_timeout": 25,
        },
    }
}

ALLOWED_HOSTS = ["*"]
DEFAULT_AUTO_FIELD = "django.db.models.BigAutoField"
INSTALLED_APPS = ["soak.shop"]
ROOT_URLCONF = "soak.shop.views"
SECRET_KEY = "this project signs nothing"
TIME_ZONE = "UTC"
