"""The FastAPI app that `calls` runs under uvicorn. It records each POST, so that a repeated one shows."""

import os
from pathlib import Path

from fastapi import FastAPI

from shoal.client.http import Client
from shoal.discovery import OfferedApp

api = FastAPI()


@api.get("/")
async def get() -> dict[str, int]:
    """Return a small JSON body."""
    return {"pid": os.getpid()}


@api.post("/{number}")
def post(number: int) -> None:
    """Record the request before responding to it."""
    with Path(os.environ["POSTS_FILE"]).open("a") as file:
        file.write(f"{number}\n")


app = OfferedApp(api, Client.from_environ(), "web", int(os.environ["UVICORN_PORT"]))
