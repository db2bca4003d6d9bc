"""A FastStream application that sends itself messages through a channel and a stream. See redis_frameworks_test.py."""
import asyncio
import itertools
import sys

from faststream.redis import RedisBroker, StreamSub
from redis.exceptions import RedisError

broker = RedisBroker(sys.argv[1] + "".join(f"?ssl_ca_certs={ca}" for ca in sys.argv[2:]), logger=None)
heard: dict[str, int] = {}


@broker.subscriber("news")  # type: ignore[misc]
async def on_news(number: int) -> None:
    heard["news"] = number


@broker.subscriber(stream=StreamSub("jobs", group="workers", consumer="one"))  # type: ignore[misc]
async def on_job(number: int) -> None:
    heard["jobs"] = number


async def one_round(number: int) -> None:
    await broker.publish(number, "news")
    await broker.publish(number, stream="jobs")
    while heard != {"news": number, "jobs": number}:
        await asyncio.sleep(0.02)


async def main() -> None:
    await broker.start()
    for number in itertools.count(1):
        try:
            await asyncio.wait_for(one_round(number), 2)
            print(f"round {number}", flush=True)
        except (RedisError, OSError) as error:
            print(f"failed {error!r}; heard {heard}", flush=True)
        await asyncio.sleep(0.1)


asyncio.run(main())
