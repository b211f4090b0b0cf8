"""Counters in Redis, fenced by the epochs of their owners."""

from pathlib import Path

from redis.asyncio import Redis
from redis.exceptions import ResponseError

# Rejects the call if Redis has seen a larger epoch for the counter. A copy of berth's script.
FENCE = Path(__file__).with_name("fence.lua").read_text()
CLAIM = FENCE + "return redis.call('GET', KEYS[2]) or '0'"
# The count is its own version. It rejects a write that arrives late or twice under one epoch.
SAVE = (
    FENCE
    + """
if tonumber(ARGV[2]) ~= tonumber(redis.call('GET', KEYS[2]) or '0') + 1 then
  return redis.error_reply('CONFLICT the counter has changed')
end
redis.call('SET', KEYS[2], ARGV[2])
return ARGV[2]
"""
)


class StaleEpochError(Exception):
    """The counter has had a newer owner."""


class Store:
    """Stores one number for each key. Epochs stay strings, because Lua would round them."""

    def __init__(self, url: str) -> None:
        self._redis = Redis.from_url(url, socket_timeout=3)

    async def claim(self, key: str, epoch: str) -> int:
        """Shut out all earlier owners and return the value, in one step."""
        return await self._run(CLAIM, key, epoch)

    async def save(self, key: str, epoch: str, value: int) -> None:
        """Store the next value. After an error it may be stored, now or later."""
        await self._run(SAVE, key, epoch, str(value))

    async def _run(self, script: str, key: str, *args: str) -> int:
        keys = [f"fence:{key}", f"counter:{key}"]
        try:
            return int(await self._redis.register_script(script)(keys, args))
        except ResponseError as error:
            if str(error).startswith("STALE"):
                raise StaleEpochError(key) from error
            raise
