import logging

import quorumlite
from django.core.wsgi import get_wsgi_application
from django.db import connection

logging.basicConfig(level="INFO", format="%(asctime)s [%(process)d] %(levelname)s %(message)s")
quorumlite.start_logging("info")

application = get_wsgi_application()

# Join the cluster now, instead of at the first request.
connection.start_node()
