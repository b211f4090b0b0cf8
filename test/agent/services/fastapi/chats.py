"""Conversations with streamed answers. The hooks load and save them."""

import asyncio
import json
import os
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import quote

from fastapi import FastAPI, Header
from fastapi.middleware.cors import CORSMiddleware
from fastapi.responses import StreamingResponse
from pydantic import BaseModel

app = FastAPI()
app.add_middleware(CORSMiddleware, allow_origins=["*"], allow_methods=["*"], allow_headers=["*"])
chats: dict[str, list[str]] = {}


class Hook(BaseModel):
    key: str
    save: bool = False


class Message(BaseModel):
    text: str


def path_of(key: str) -> Path:
    return Path(os.environ["DATA"], quote(key, safe="") + ".json")


@app.post("/berth/activate")
def activate(hook: Hook) -> None:
    path = path_of(hook.key)
    chats[hook.key] = json.loads(path.read_text()) if path.exists() else []


@app.post("/berth/deactivate")
def deactivate(hook: Hook) -> None:
    if hook.save and hook.key in chats:
        path_of(hook.key).write_text(json.dumps(chats[hook.key]))
    chats.pop(hook.key, None)


@app.post("/chat")
async def chat(message: Message, x_chat: str = Header()) -> StreamingResponse:
    async def answer() -> AsyncIterator[str]:
        yield ": thinking\n\n"
        await asyncio.sleep(0.6)
        chats[x_chat].append(message.text)
        yield f"data: {json.dumps(chats[x_chat])}\n\n"

    return StreamingResponse(answer(), media_type="text/event-stream")
