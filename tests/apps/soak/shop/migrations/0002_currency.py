"""Django copies the whole table and rebuilds its indexes for this, in one transaction."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("shop", "0001_initial"),)
    operations = (migrations.AddField("Payment", "currency", models.TextField(db_default="EUR")),)
