"""Usage: DATABASE_URL=postgres://... [ROLLED_BACK=1] gunicorn --threads 16 accounts_flask:app"""

import os
import time
from functools import partial
from typing import Any

import psycopg2
from accounts_orders import Change, change_of, options_with, result_of
from berth_state import State
from flask import Flask, request


def work(job: Any) -> Change:
    time.sleep(job.args["workMs"] / 1000)  # only the library keeps a canceled job's result out
    return result_of(job.args)


app = Flask(__name__)
connect = partial(psycopg2.connect, os.environ["DATABASE_URL"], connect_timeout=3)
accounts = State[Any](connect, "account", {"log": []}, **options_with(work))


@app.post("/accounts/<key>")
def apply(key: str) -> Any:
    return accounts.update(request.headers, change_of(request.get_json(force=True)))
