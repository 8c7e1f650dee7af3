//! The gate that checks fencing tokens in this process.

use crate::args::Args;
use crate::handles;
use crate::value::Value;
use quorlock::{FenceGate, Result};

pub fn create(args: &mut Args) -> Result<Value> {
    Ok(handles::insert(FenceGate::new(args.get::<u32>("capacity")? as usize)?))
}

pub fn admit(args: &mut Args) -> Result<()> {
    args.object::<FenceGate>()?.admit(&args.get::<String>("resource")?, args.get("fence")?)
}
