from django.db import migrations, models


class Migration(migrations.Migration):
    operations = (
        migrations.CreateModel(
            "Account",
            [
                ("id", models.BigAutoField(primary_key=True)),
                ("balance", models.IntegerField()),
                ("note", models.TextField()),
            ],
        ),
        migrations.CreateModel(
            "Payment",
            [
                ("id", models.BigAutoField(primary_key=True)),
                ("reference", models.TextField(db_index=True)),
                ("account", models.ForeignKey("shop.Account", models.PROTECT)),
                ("amount", models.IntegerField()),
            ],
        ),
    )
