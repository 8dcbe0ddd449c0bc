"""The models before migration 0002. As in a rolling deploy, this code keeps running after it."""

from django.db import models


class Account(models.Model):
    balance = models.IntegerField()
    note = models.TextField()


class Payment(models.Model):
    # Not unique, so that a write that is applied twice leaves two rows.
    reference = models.TextField(db_index=True)
    account = models.ForeignKey(Account, models.PROTECT)
    amount = models.IntegerField()
