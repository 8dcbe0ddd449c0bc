import json
import sys

from django.db import connection, connections, transaction
from django.http import JsonResponse
from django.urls import path

from . import DATABASES, describe
from .models import Account, Payment


def alias_of(database):
    """The tenants share one alias, whose connection Django closes after each request."""
    if database in DATABASES:
        return database
    settings = connections["tenant"].settings_dict
    settings["OPTIONS"] = settings["OPTIONS"] | {"db": database}
    return "tenant"


def pay(request, database):
    alias = alias_of(database)
    payment = json.loads(request.body)
    with transaction.atomic(alias):
        # The sum is computed in Python, so a failure of isolation leaves a wrong balance.
        account = Account.objects.using(alias).get(id=payment["account"])
        account.balance += payment["amount"]
        account.note = payment["note"]
        account.save()
        account.payment_set.create(reference=payment["reference"], amount=payment["amount"])
    return JsonResponse({})


def count(request, database, reference):
    payments = Payment.objects.using(alias_of(database)).filter(reference=reference)
    return JsonResponse({"count": payments.count()})


def checkpoint(request):
    with connection.cursor() as cursor:
        cursor.execute("PRAGMA wal_checkpoint")
    return JsonResponse({})


def handler500(request):
    error = sys.exc_info()[1]
    return JsonResponse(describe(error.__cause__ or error), status=500)


urlpatterns = [
    path("<path:database>/payments", pay),
    path("<path:database>/payments/<reference>", count),
    path("checkpoint", checkpoint),
]
