//! Scripts on a server in memory: Lua 5.1 as in Redis, with its rules for what goes in and out.

use super::keyspace::Space;
use super::resp::{Bytes, Said};
use mlua::{BString, Function, Lua, LuaOptions, StdLib, Value, Variadic};
use std::collections::BTreeMap;

/// Makes `redis` of the two functions that are in Rust. Gives what runs a script, and tells whether it came to its end.
const PRELUDE: &str = r#"
local run, sha1hex = ...
redis = {pcall = run, sha1hex = sha1hex}
function redis.call(...)
  local reply = run(...)
  if type(reply) == 'table' and reply.err then error(reply) end
  return reply
end
function redis.error_reply(text) return {err = text} end
function redis.status_reply(text) return {ok = text} end
server, KEYS, ARGV, dofile, loadfile = redis, {}, {}, nil, nil
local function lacking(_, name) error("memory:// has no global variable '" .. name .. "'", 2) end
setmetatable(_G, {__index = lacking, __newindex = lacking})
return function(script, keys, args)
  KEYS, ARGV = keys, args
  local ended, given = pcall(script)
  return ended, ended and given or not ended and (type(given) == 'table' and given.err or 'ERR ' .. tostring(given))
end
"#;

/// A table may contain itself.
const DEEPEST: usize = 32;

/// Runs scripts, for any number of servers.
pub struct Interpreter {
    lua: Lua,
    run: Function,
    /// By their texts, each with its hash.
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
        lua.set_app_data(Space::default());
        let call = lua.create_function(|lua, words: Variadic<Value>| to_lua(lua, call(lua, &words)))?;
        let sha1hex = lua.create_function(|_, text: BString| Ok(BString::from(sha1(&text))))?;
        let run = lua.load(PRELUDE).call((call, sha1hex))?;
        Ok(Interpreter { lua, run, hashes: BTreeMap::new(), compiled: BTreeMap::new() })
    }

    /// Compiles a script; gives its hash.
    pub fn load(&mut self, text: &[u8]) -> Result<Bytes, Said> {
        if !self.hashes.contains_key(text) {
            let script = self.lua.load(text).set_name("@user_script").into_function();
            let script = script.map_err(|error| Said::Error(format!("ERR Error compiling script: {error}")))?;
            self.compiled.insert(sha1(text), script);
            self.hashes.insert(text.to_vec(), sha1(text));
        }
        Ok(self.hashes[text].clone())
    }

    /// Runs a script that was loaded.
    pub(crate) fn run(&self, hash: &[u8], keys: &[Bytes], args: &[Bytes], space: &mut Space) -> Said {
        let list = |words: &[Bytes]| self.lua.create_sequence_from(words.iter().cloned().map(BString::from));
        let run = || self.run.call((&self.compiled[hash], list(keys)?, list(args)?));
        with_space(&self.lua, |lent| std::mem::swap(lent, space));
        let ended: mlua::Result<(bool, Value)> = run();
        with_space(&self.lua, |lent| std::mem::swap(lent, space));
        let why = match ended {
            Ok((true, given)) => return from_lua(&given, DEEPEST),
            Ok((false, why)) => why.to_string().unwrap_or_else(|error| format!("ERR {error}")),
            Err(error) => format!("ERR {error}"),
        };
        Said::Error(format!("{why} script: {}", hash.escape_ascii()))
    }
}

fn with_space<T>(lua: &Lua, work: impl FnOnce(&mut Space) -> T) -> T {
    work(&mut lua.app_data_mut().expect("it is there from the start"))
}

fn sha1(text: &[u8]) -> Bytes {
    sha1_smol::Sha1::from(text).digest().to_string().into_bytes()
}

/// `redis.pcall`.
fn call(lua: &Lua, words: &[Value]) -> Said {
    let word = |word: &Value| match word {
        Value::String(text) => Some(text.as_bytes().to_vec()),
        Value::Integer(number) => Some(number.to_string().into_bytes()),
        Value::Number(number) => Some(number.to_string().into_bytes()),
        _ => None,
    };
    match words.iter().map(word).collect::<Option<Vec<_>>>().as_deref() {
        Some([name, args @ ..]) => {
            with_space(lua, |space| space.run(&String::from_utf8_lossy(name).to_ascii_uppercase(), args))
        }
        _ => Said::Error("ERR Lua redis lib command arguments must be strings or integers".to_owned()),
    }
}

fn to_lua(lua: &Lua, said: Said) -> mlua::Result<Value> {
    Ok(match said {
        Said::Nil => Value::Boolean(false),
        Said::Int(number) => Value::Number(number as f64),
        Said::Text(text) => Value::String(lua.create_string(text)?),
        Said::Status(word) => Value::Table(lua.create_table_from([("ok", word)])?),
        Said::Error(why) => Value::Table(lua.create_table_from([("err", why)])?),
        Said::List(items) | Said::Push(items) => {
            let items: mlua::Result<Vec<_>> = items.into_iter().map(|item| to_lua(lua, item)).collect();
            Value::Table(lua.create_sequence_from(items?)?)
        }
    })
}

fn from_lua(value: &Value, depth: usize) -> Said {
    match value {
        Value::Boolean(true) => Said::Int(1),
        Value::Integer(number) => Said::Int(*number as _),
        Value::Number(number) => Said::Int(*number as i64),
        Value::String(text) => Said::text(text.as_bytes()),
        Value::Table(_) if depth == 0 => Said::Error("ERR reached lua stack limit".to_owned()),
        Value::Table(table) => match (table.raw_get("err"), table.raw_get("ok")) {
            (Ok(Value::String(why)), _) => Said::Error(why.to_string_lossy()),
            (_, Ok(Value::String(word))) => Said::Status(word.to_string_lossy()),
            _ => Said::List(table.sequence_values().flatten().map(|item| from_lua(&item, depth - 1)).collect()),
        },
        _ => Said::Nil,
    }
}
