import json
import sqlite3
import sys
import traceback

from django.db import connection, transaction
from django.http import JsonResponse
from django.urls import path

from .models import Account, Payment


@transaction.atomic
def pay(request):
    payment = json.loads(request.body)
    # The sum is computed in Python, so a failure of isolation leaves a wrong balance.
    account = Account.objects.get(id=payment["account"])
    account.balance += payment["amount"]
    account.note = payment["note"]
    account.save()
    account.payment_set.create(reference=payment["reference"], amount=payment["amount"])
    return JsonResponse({})


def count(request, reference):
    return JsonResponse({"count": Payment.objects.filter(reference=reference).count()})


def checkpoint(request):
    with connection.cursor() as cursor:
        cursor.execute("PRAGMA wal_checkpoint")
    return JsonResponse({})


def code_of(error):
    """The cases under "Errors" in docs/existing-applications.md. The reason is in the log."""
    number = getattr(error, "sqlite_errorcode", None)
    if number is None:
        return getattr(error, "code", type(error).__name__)
    if number == 25610:
        return "SQLITE_IOERR_COMMIT_UNKNOWN"
    if number & 0xFF == sqlite3.SQLITE_IOERR and number != sqlite3.SQLITE_IOERR_DATA:
        return "SQLITE_IOERR"
    return error.sqlite_errorname


def handler500(request):
    error = sys.exc_info()[1]
    error = error.__cause__ or error
    code = code_of(error)
    message = "".join(traceback.format_exception_only(error))
    return JsonResponse({"code": code, "error": message}, status=500)


urlpatterns = [
    path("payments", pay),
    path("payments/<reference>", count),
    path("checkpoint", checkpoint),
]
