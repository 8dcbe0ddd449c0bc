# packages: llm==0.36 llm-echo==0.5
# database: logs.db
"""Short `llm` processes log a conversation while others search the log.

There is only one writer: on SQLite, concurrent ones can fail with "database is locked".
"""

import json
import os
import subprocess

from _scenario import digest, in_threads, report, scaled, steps

PROMPTS = scaled(20)
os.environ["LLM_USER_PATH"] = os.getcwd()


def llm(*arguments):
    return subprocess.check_output(["llm", *arguments], text=True)


def logs(*arguments):
    return json.loads(llm("logs", "list", "--json", "--count=0", *arguments))


def chat():
    for n in steps(PROMPTS):
        llm("prompt", "--continue", f"Fact {n} about {'pelicans' if n % 2 else 'otters'}")


def search():
    for _ in range(PROMPTS):
        assert logs("--query=hello")


llm("prompt", "--model=echo", "Hello")
in_threads(lambda n: [chat, search][n](), 2)
report(
    log=digest((entry["prompt"], entry["response"]) for entry in logs()),
    found=digest(entry["prompt"] for entry in logs("--query=pelicans")),
)
