-- include mistyped.lua
-- The integer at a key, as text: Lua's own numbers are doubles, and a 64-bit one would not be exact. Or an error. Where there is no
-- key it is `start`, and true, if that is given.
local function integer(key, start)
  local value = redis.pcall('GET', key)
  if type(value) == 'table' then return mistyped(value, 'NOTASTRING', key) end
  if not value and start then return start, true end
  if not value then return redis.error_reply('MISSING ' .. key) end
  local sign, digits = string.match(value, '^(-?)([1-9]%d*)$')
  local most = sign == '-' and '9223372036854775808' or '9223372036854775807'
  if value ~= '0' and not (digits and (#digits < 19 or #digits == 19 and digits <= most)) then
    return redis.error_reply('NOINTEGER ' .. key)
  end
  return value
end

-- Whether a >= b, both written so.
local function at_least(a, b)
  local below_zero = string.sub(a, 1, 1) == '-'
  if below_zero ~= (string.sub(b, 1, 1) == '-') then return not below_zero end
  if below_zero then a, b = b, a end
  if #a ~= #b then return #a > #b end
  return a >= b
end

