"""A Django page of five queries, for processes.py. Each request opens a new connection."""

import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import models
from django.http import JsonResponse
from django.urls import path

DATABASE = {"ENGINE": os.environ["DATABASE_ENGINE"], "NAME": os.environ["DATABASE_NAME"]}
settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": DATABASE},
    MIDDLEWARE=["django.middleware.common.CommonMiddleware"],
    ROOT_URLCONF=__name__,
)
application = get_wsgi_application()


class Account(models.Model):
    balance = models.BigIntegerField()
    filler = models.TextField()

    class Meta:
        app_label = "bank"
        db_table = "account"


def page(request):
    return JsonResponse([Account.objects.get(id=10**i).balance for i in range(5)], safe=False)


urlpatterns = [path("", page)]
