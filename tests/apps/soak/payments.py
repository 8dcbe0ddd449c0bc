"""The write that all clients send: a payment, and the change of its account's balance."""

import random
import secrets
import uuid

from .shop import ACCOUNTS, DATABASES


def new_payment(database, note_bytes=None):
    # A long note fills the Raft log. It enlarges a database only until each account has one.
    usual = 2000 if database in (*DATABASES, "standby") else 100
    return {
        "reference": uuid.uuid4().hex,
        "account": random.randint(1, ACCOUNTS),
        "amount": random.randint(1, 1000),
        "note": secrets.token_urlsafe(note_bytes or usual),
    }


def statements(reference, account, amount, note):
    """What Django's view does, in SQL."""
    update = "UPDATE shop_account SET balance = balance + ?, note = ? WHERE id = ?"
    insert = "INSERT INTO shop_payment(reference, account_id, amount) VALUES (?, ?, ?)"
    return [(update, [amount, note, account]), (insert, [reference, account, amount])]
