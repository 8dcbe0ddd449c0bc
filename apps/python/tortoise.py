# packages: tortoise-orm==1.1.9 aiosqlite==0.22.1
"""Eight asyncio tasks make payments in transactions, some of which are rolled back."""

import asyncio
from decimal import Decimal

from tortoise import Model, Tortoise, fields, run_async
from tortoise.exceptions import IntegrityError
from tortoise.functions import Count
from tortoise.transactions import in_transaction

from _scenario import digest, report, scaled, steps

PAYMENTS = scaled(150)


class Account(Model):
    name = fields.CharField(20, unique=True)
    balance = fields.DecimalField(12, 2, default=0)


class Payment(Model):
    reference = fields.CharField(20, unique=True)
    account = fields.ForeignKeyField("bank.Account", related_name="payments")
    approvers = fields.ManyToManyField("bank.Account", related_name="approved")
    details = fields.JSONField()
    created = fields.DatetimeField(auto_now_add=True)


async def pay(worker):
    duplicates = 0
    approver = await Account.get(name=f"account {worker}")
    for n in steps(PAYMENTS):
        reference = f"{worker}-{0 if n % 5 == 3 else n}"
        try:
            async with in_transaction():
                account = await Account.get(name=f"account {n % 8}")
                account.balance += Decimal(n) / 4
                await account.save()
                payment = await Payment.create(reference=reference, account=account, details=[n])
                await payment.approvers.add(approver)
        except IntegrityError:
            duplicates += 1
    return duplicates


async def main():
    await Tortoise.init(db_url="sqlite://app.db", modules={"bank": ["__main__"]})
    await Tortoise.generate_schemas()
    await Account.bulk_create(Account(name=f"account {n}") for n in range(8))
    duplicates = await asyncio.gather(*map(pay, range(8)))
    updated = await Payment.filter(reference__startswith="2-").update(details={"checked": True})
    deleted = await Account.filter(name="account 1").delete()
    accounts = await Account.annotate(n=Count("payments")).values_list("name", "balance", "n")
    payments = await Payment.all().prefetch_related("approvers")
    report(
        duplicates=duplicates,
        updated=updated,
        deleted=deleted,
        accounts=digest(accounts),
        payments=digest((p.reference, p.details, [a.name for a in p.approvers]) for p in payments),
    )


run_async(main())
