"""A JetStream KV program that manages its own bucket. jetstream-languages.test.ts compares what it prints."""
import asyncio
import sys

import nats
from nats.js.errors import BucketNotFoundError, KeyNotFoundError

WAIT_SECONDS = 60


def show(what, entry):
    value = (entry.value or b"").decode()
    print(f"{what}: {entry.revision} {entry.operation or 'PUT'} {entry.key} [{value}]")


async def main():
    nc = await nats.connect(sys.argv[1])
    js = nc.jetstream(timeout=WAIT_SECONDS)
    kv = await js.create_key_value(bucket="Stock-Python", history=3, ttl=3600)

    await kv.create("chairs", b"1")
    await kv.put("lamps", b"7")
    await kv.update("chairs", b"2", last=1)
    await kv.put("chairs", b"3")
    await kv.put("chairs", b"4")
    await kv.delete("lamps")
    status = await kv.status()
    print(f"status: {status.values} values, history {status.history}, TTL {status.ttl:.0f} s")

    show("revision", await kv.get("chairs", revision=3))
    for revision in (1, 2):
        try:
            await kv.get("chairs", revision=revision)
        except KeyNotFoundError:
            print(f"revision: {revision} not found")
    for key in ("chairs", "lamps"):
        for entry in await kv.history(key):
            show("history", entry)
    for key in await kv.keys():
        print("key:", key)

    watcher = await kv.watchall()
    while (entry := await watcher.updates(WAIT_SECONDS)) is not None:
        show("initial", entry)
    await kv.create("lamps", b"8")
    await kv.purge("chairs")
    show("change", await watcher.updates(WAIT_SECONDS))
    show("change", await watcher.updates(WAIT_SECONDS))
    await watcher.stop()

    await kv.purge_deletes(olderthan=-1)
    print(f"without markers: {(await kv.status()).values} values")
    await js.delete_key_value("Stock-Python")
    try:
        await js.key_value("Stock-Python")
    except BucketNotFoundError:
        print("bucket: not found")
    await nc.close()


asyncio.run(main())
