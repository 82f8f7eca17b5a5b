"""A FastAPI shop. `definitions` has the functions of the client's README, which use the synchronous client."""

import contextlib
import os
from collections.abc import AsyncIterator
from typing import Annotated

import definitions
from atoll import AsyncClient
from fastapi import Cookie, Depends, FastAPI, HTTPException, Response

client = AsyncClient(os.environ["ATOLL_ENDPOINT"], timeout=60)
carts = client.bucket("carts")


@contextlib.asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    yield
    await client.close()
    definitions.client.close()


app = FastAPI(lifespan=lifespan)


def logged_in(token: Annotated[str | None, Cookie()] = None) -> str:
    user: str | None = definitions.current_user(token)
    if user is None:
        raise HTTPException(401)
    return user


User = Annotated[str, Depends(logged_in)]


@app.post("/login")
def log_in(user: str, response: Response) -> None:
    response.set_cookie("token", definitions.log_in(user))


@app.post("/logout")
def log_out(token: Annotated[str, Cookie()]) -> None:
    definitions.log_out(token)


@app.post("/items")
def add_item(user: User, product: str, click_id: str) -> None:
    definitions.add_item(user, product, 1, click_id)


@app.get("/cart")
async def show_cart(user: User) -> dict[str, object]:
    cart = await carts.get(user)
    return {**cart.json(default={}), "etag": cart.etag}


@app.post("/checkout")
def check_out(user: User, etag: str) -> bool:
    cart = definitions.carts.get(user)
    return bool(cart.etag == etag and definitions.check_out(user, cart))
