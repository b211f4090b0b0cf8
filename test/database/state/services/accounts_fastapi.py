"""Usage: DATABASE_URL=postgres://... [ROLLED_BACK=1] uvicorn accounts_fastapi:app --port PORT"""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import asyncpg
from accounts_orders import Change, change_of, options_with, result_of
from berth_state import AsyncState
from fastapi import FastAPI, Request


async def work(job: Any) -> Change:
    with suppress(asyncio.CancelledError):  # so only the library keeps its result out
        await asyncio.sleep(job.args["workMs"] / 1000)
    return result_of(job.args)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with asyncpg.create_pool(os.environ["DATABASE_URL"], min_size=1) as pool:
        options = options_with(work)
        app.state.accounts = await AsyncState[Any].open(pool, "account", {"log": []}, **options)
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/accounts/{key}")
async def apply(request: Request) -> object:
    return await app.state.accounts.update(request.headers, change_of(await request.json()))
