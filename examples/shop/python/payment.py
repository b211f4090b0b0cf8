"""The payment of an order, as a job."""

from functools import partial

from berth_state import AsyncJob, AsyncState, Key, with_policy
from fastapi import Request
from pydantic import BaseModel, Field

from errors import Refusal
from order import EMPTY_ORDER, Order, summary_of
from provider import Declined, Provider
from saga import Update, abandon, expire, refused, reserved


async def open_orders(pool: object, provider: Provider) -> AsyncState[Order]:
    return await AsyncState.open(
        pool,
        "order",
        EMPTY_ORDER,
        jobs={
            "pay": with_policy(partial(pay, provider), timeout=30, max_running=20),
            "refund": with_policy(partial(refund, provider), timeout=30, max_running=20),
            "expire": expire,
        },
        messages={"reserved": reserved, "refused": refused},
    )


class Payment(BaseModel):
    # The provider's name for the card, and not its number.
    card: str = Field(min_length=1, max_length=64)


async def start_payment(request: Request, payment: Payment) -> object:
    """Stores the job pay together with the new status, and responds without waiting."""
    orders: AsyncState[Order] = request.app.state.orders

    def start(order: Order, key: Key) -> None:
        if order["status"] != "reserved":
            raise Refusal(409, "the order is not waiting for a payment")
        order["status"] = "paying"
        args = {"card": payment.card}
        order["paymentToken"] = key.schedule_with_token("pay", id="payment", args=args)

    return summary_of(await orders.update(request.headers, start))


async def pay(provider: Provider, job: AsyncJob[Order]) -> Update:
    """The job that charges the card. It can run several times, always with the same token."""
    if job.attempt > 5:
        return mark_failed
    try:
        await provider.charge(job.token, job.args["card"], job.value["amount"])
    except Declined:  # after any other error, berth runs the job again
        return mark_failed
    return mark_paid


def mark_paid(order: Order, key: Key) -> None:
    order["status"] = "paid"
    key.cancel("expiry")


def mark_failed(order: Order, key: Key) -> None:
    abandon(order, key, "failed")


async def refund(provider: Provider, job: AsyncJob[Order]) -> None:
    """The job that undoes a charge. It never gives up, because the money is the user's."""
    await provider.refund(job.args)
