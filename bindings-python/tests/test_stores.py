"""Automatic backups to a server that speaks S3, and a lost cluster that is brought back."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable, Iterator
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

import pytest
import quorumlite
from conftest import HANG, find_free_port
from quorumlite import Backups, Restore

KEY = "a key that nobody guesses"

# It checks signatures once it has made a user, whose credentials it prints.
SERVER = """
import json, logging, sys
import boto3
from moto import settings
from moto.server import ThreadedMotoServer

logging.disable(logging.CRITICAL)
ThreadedMotoServer("127.0.0.1", int(sys.argv[1]), verbose=False).start()
endpoint = f"http://127.0.0.1:{sys.argv[1]}"
iam = boto3.client("iam", "us-east-1", endpoint_url=endpoint, aws_access_key_id="a", aws_secret_access_key="b")
iam.create_user(UserName="me")
policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}
iam.put_user_policy(UserName="me", PolicyName="all", PolicyDocument=json.dumps(policy))
key = iam.create_access_key(UserName="me")["AccessKey"]
print(json.dumps({"endpoint": endpoint, "access_key_id": key["AccessKeyId"], "secret_access_key": key["SecretAccessKey"]}), flush=True)
sys.stdin.read()
"""

MEMBER = """
import json, sys, quorumlite
options = json.loads(sys.argv[1])
node = quorumlite.open(**options | {"backups": quorumlite.Backups(**options["backups"])})
print("open", flush=True)
for line in sys.stdin:
    if line.strip():
        node.execute(line)
    status = node.status()
    print(status.applied_index, status.backup_index, flush=True)
"""
