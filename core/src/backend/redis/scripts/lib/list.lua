-- The reply to a list of calls is one flat array, because a nested one costs the server more. Each call adds its integer reply, or -1 - n
-- followed by the n elements of its array, or LIST_CALL_FAILED. The client sends a failed call again on its own, to learn its error.

-- Runs one call of a list with one(...), and appends its reply. If the list's first call fails, its error is raised or returned.
local function run_call(replies, one, ...)
  local size, is_ok, reply = #replies, true
  if size == 0 then reply = one(...) else is_ok, reply = pcall(one, ...) end
  if is_ok and type(reply) == 'number' then
    replies[size + 1] = reply
  elseif is_ok and not reply.err then
    replies[size + 1] = -1 - #reply
    for i = 1, #reply do replies[size + 1 + i] = reply[i] end
  elseif size == 0 then
    return reply
  else
    replies[size + 1] = LIST_CALL_FAILED
  end
end
