-- Runs the user's script, which script.rs prepends as the function `update`. Replies {1, its result}, so that no result can be taken
-- for the server's own error or for the reply to another request.
-- luacheck: read globals update
local result = update(KEYS, ARGV)
return {1, result}
