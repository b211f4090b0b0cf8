-- Checks a fencing token. The rest of the script runs only if the token is at least as large as
-- every earlier one. Otherwise the reply is the error "STALE <newest token>".
-- KEYS[1] stores the newest token and must not expire. ARGV[1] is the token: decimal digits, any
-- number of them, with or without leading zeros. Pass it as a string, because a double rounds it.
-- Equal tokens pass in any order. If your client retries calls, follow this script with order.lua.
do
  -- Lua's numbers are doubles too, so tokens are compared as strings: by length, then by digits.
  -- They are stored padded to 20 digits, which earlier versions of this script rely on.
  local function normalize(s)
    if not s or not string.find(s, '^%d+$') then
      return nil
    end
    local digits = string.match(s, '^0*(.*)')
    return string.rep('0', 20 - #digits) .. digits
  end
  local token = normalize(ARGV[1])
  if not token then
    return redis.error_reply('ERR the fencing token is not a decimal number')
  end
  local newest = normalize(redis.call('GET', KEYS[1]) or '0')
  if not newest then
    return redis.error_reply('ERR the stored fencing token is not a decimal number')
  end
  if #token < #newest or (#token == #newest and token < newest) then
    return redis.error_reply('STALE ' .. newest)
  end
  redis.call('SET', KEYS[1], token)
end
