import json
import sys

from django.db import connection, transaction
from django.http import JsonResponse
from django.urls import path

from . import describe
from .models import Account, Payment


def pay(request, database):
    payment = json.loads(request.body)
    with transaction.atomic(database):
        # The sum is computed in Python, so a failure of isolation leaves a wrong balance.
        account = Account.objects.using(database).get(id=payment["account"])
        account.balance += payment["amount"]
        account.note = payment["note"]
        account.save()
        account.payment_set.create(reference=payment["reference"], amount=payment["amount"])
    return JsonResponse({})


def count(request, database, reference):
    payments = Payment.objects.using(database).filter(reference=reference)
    return JsonResponse({"count": payments.count()})


def checkpoint(request):
    with connection.cursor() as cursor:
        cursor.execute("PRAGMA wal_checkpoint")
    return JsonResponse({})


def handler500(request):
    error = sys.exc_info()[1]
    return JsonResponse(describe(error.__cause__ or error), status=500)


urlpatterns = [
    path("<database>/payments", pay),
    path("<database>/payments/<reference>", count),
    path("checkpoint", checkpoint),
]
