//! Runs scripts on an in-process server, with Lua 5.1 and Redis's rules for converting values.

use super::keyspace::Keyspace;
use super::resp::{Bytes, Frame};
use mlua::{BString, Function, Lua, LuaOptions, StdLib, Value, Variadic};
use std::collections::BTreeMap;

/// Builds the `redis` table from two Rust functions. Returns a function that runs a script and reports whether it succeeded, its
/// result or error, and the line of a failed `redis.call`.
const PRELUDE: &str = r#"
local run, sha1hex = ...
redis = {pcall = run, sha1hex = sha1hex}
function redis.call(...)
  local reply = run(...)
  if type(reply) == 'table' and reply.err then
    -- `error` puts the caller's position before a string. After a tail call there is none.
    reply.line = select(2, pcall(error, '', 3)):match('^user_script:(%d+)')
    error(reply)
  end
  return reply
end
function redis.error_reply(text) return {err = text} end
function redis.status_reply(text) return {ok = text} end
server, KEYS, ARGV, dofile, loadfile = redis, {}, {}, nil, nil
local function undefined(_, name) error("memory:// has no global variable '" .. name .. "'", 2) end
setmetatable(_G, {__index = undefined, __newindex = undefined})
return function(script, keys, args)
  KEYS, ARGV = keys, args
  local ok, result = pcall(script)
  if ok then return true, result end
  local raised = type(result) == 'table' and result or {}
  return false, raised.err or 'ERR ' .. tostring(result), tonumber(raised.line)
end
"#;

/// Limits the nesting of a reply, because a table may contain itself.
const MAX_DEPTH: usize = 32;

/// Runs scripts, for any number of servers.
pub struct Interpreter {
    lua: Lua,
    run: Function,
    /// Each script's hash, by its source.
    hashes: BTreeMap<Bytes, Bytes>,
    compiled: BTreeMap<Bytes, Function>,
}

impl Default for Interpreter {
    fn default() -> Interpreter {
        Interpreter::new().expect("there is memory for Lua")
    }
}

impl Interpreter {
    fn new() -> mlua::Result<Interpreter> {
        let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::default())?;
        lua.set_app_data(Keyspace::default());
        let call = lua.create_function(|lua, command: Variadic<Value>| to_lua(lua, call(lua, &command)))?;
        let sha1hex = lua.create_function(|_, text: BString| Ok(BString::from(sha1(&text))))?;
        let run = lua.load(PRELUDE).call((call, sha1hex))?;
        Ok(Interpreter { lua, run, hashes: BTreeMap::new(), compiled: BTreeMap::new() })
    }

    /// Compiles a script and returns its hash.
    pub fn load(&mut self, text: &[u8]) -> Result<Bytes, Frame> {
        if !self.hashes.contains_key(text) {
            let script = self.lua.load(text).set_name("@user_script").into_function();
            let script =
                script.map_err(|error| Frame::Error(format!("ERR Error compiling script (new function): {error}")))?;
            self.compiled.insert(sha1(text), script);
            self.hashes.insert(text.to_vec(), sha1(text));
        }
        Ok(self.hashes[text].clone())
    }

    /// Runs a script that was loaded.
    pub(super) fn run(&self, hash: &[u8], keys: &[Bytes], args: &[Bytes], keyspace: &mut Keyspace) -> Frame {
        let list = |items: &[Bytes]| self.lua.create_sequence_from(items.iter().cloned().map(BString::from));
        let run = || self.run.call((&self.compiled[hash], list(keys)?, list(args)?));
        with_keyspace(&self.lua, |borrowed| std::mem::swap(borrowed, keyspace));
        let outcome: mlua::Result<(bool, Value, Option<u32>)> = run();
        with_keyspace(&self.lua, |borrowed| std::mem::swap(borrowed, keyspace));
        let (message, line) = match outcome {
            Ok((true, value, _)) => return from_lua(&value, MAX_DEPTH),
            Ok((false, message, line)) => (message.to_string().unwrap_or_else(|error| format!("ERR {error}")), line),
            Err(error) => (format!("ERR {error}"), None),
        };
        let line = line.map(|line| format!(", on @user_script:{line}.")).unwrap_or_default();
        Frame::Error(format!("{message} script: {}{line}", hash.escape_ascii()))
    }
}

fn with_keyspace<T>(lua: &Lua, action: impl FnOnce(&mut Keyspace) -> T) -> T {
    action(&mut lua.app_data_mut().expect("it is there from the start"))
}

fn sha1(text: &[u8]) -> Bytes {
    sha1_smol::Sha1::from(text).digest().to_string().into_bytes()
}

/// Implements `redis.pcall`.
fn call(lua: &Lua, command: &[Value]) -> Frame {
    let to_bytes = |value: &Value| match value {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Integer(number) => Some(number.to_string().into_bytes()),
        Value::Number(number) => Some(number.to_string().into_bytes()),
        _ => None,
    };
    match command.iter().map(to_bytes).collect::<Option<Vec<_>>>().as_deref() {
        Some([name, args @ ..]) => {
            with_keyspace(lua, |keyspace| keyspace.run(&String::from_utf8_lossy(name).to_ascii_uppercase(), args))
        }
        _ => Frame::Error("ERR Lua redis lib command arguments must be strings or integers".to_owned()),
    }
}

fn to_lua(lua: &Lua, reply: Frame) -> mlua::Result<Value> {
    Ok(match reply {
        Frame::Nil => Value::Boolean(false),
        Frame::Int(number) => Value::Number(number as f64),
        Frame::Text(text) => Value::String(lua.create_string(text)?),
        Frame::Status(status) => Value::Table(lua.create_table_from([("ok", status)])?),
        Frame::Error(message) => Value::Table(lua.create_table_from([("err", message)])?),
        Frame::List(items) | Frame::Push(items) => {
            let items: mlua::Result<Vec<_>> = items.into_iter().map(|item| to_lua(lua, item)).collect();
            Value::Table(lua.create_sequence_from(items?)?)
        }
    })
}

fn from_lua(value: &Value, depth: usize) -> Frame {
    match value {
        Value::Boolean(true) => Frame::Int(1),
        Value::Integer(number) => Frame::Int(*number as _),
        Value::Number(number) => Frame::Int(*number as i64),
        Value::String(text) => Frame::text(text.as_bytes()),
        Value::Table(_) if depth == 0 => Frame::Error("ERR reached lua stack limit".to_owned()),
        Value::Table(table) => match (table.raw_get("err"), table.raw_get("ok")) {
            (Ok(Value::String(message)), _) => Frame::Error(message.to_string_lossy()),
            (_, Ok(Value::String(status))) => Frame::Status(status.to_string_lossy()),
            _ => Frame::List(table.sequence_values().flatten().map(|item| from_lua(&item, depth - 1)).collect()),
        },
        _ => Frame::Nil,
    }
}
