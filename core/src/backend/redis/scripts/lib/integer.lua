-- 64-bit integers as decimal strings. Lua's numbers are doubles, which cannot represent all of them.
-- include lib/mistyped.lua

-- Returns the integer at `key`, or an error table. If the key is missing and `default` is given, returns `default` and true.
local function get_integer(key, default)
  local value = redis.pcall('GET', key)
  if type(value) == 'table' then return type_error(value, 'NOTASTRING', key) end
  if not value and default then return default, true end
  if not value then return redis.error_reply('MISSING ' .. key) end
  local sign, digits = string.match(value, '^(-?)([1-9]%d*)$')
  local max_digits = sign == '-' and '9223372036854775808' or '9223372036854775807'
  if value ~= '0' and not (digits and (#digits < 19 or #digits == 19 and digits <= max_digits)) then
    return redis.error_reply('NOINTEGER ' .. key)
  end
  return value
end

-- Whether a >= b.
local function at_least(a, b)
  local is_negative = string.sub(a, 1, 1) == '-'
  if is_negative ~= (string.sub(b, 1, 1) == '-') then return not is_negative end
  if is_negative then a, b = b, a end
  if #a ~= #b then return #a > #b end
  return a >= b
end

