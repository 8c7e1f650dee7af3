//! Remembers the user's scripts, because wrapping and hashing one costs more than the rest of its call.

use super::script::{LazyScript, Script};
use crate::runtime::sync::Locked;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

/// A program that puts values into its scripts has no end of them, so the cache starts again at this many, and skips long ones.
const MAX_SCRIPTS: usize = 64;
const MAX_SOURCE_LEN: usize = 16 * 1024;

/// The scripts that one `wrapper` runs, by their source.
pub(super) struct UserScripts {
    wrapper: &'static LazyScript,
    scripts: Mutex<HashMap<Box<str>, Arc<Script>>>,
}

impl UserScripts {
    pub(super) fn new(wrapper: &'static LazyScript) -> UserScripts {
        UserScripts { wrapper, scripts: Mutex::default() }
    }

    pub(super) fn get(&self, source: &str) -> Arc<Script> {
        if let Some(script) = self.scripts.locked().get(source) {
            return script.clone();
        }
        let script = Arc::new(self.wrapper.with_user_script(source));
        if source.len() <= MAX_SOURCE_LEN {
            let mut scripts = self.scripts.locked();
            if scripts.len() == MAX_SCRIPTS {
                scripts.clear();
            }
            scripts.insert(source.into(), script.clone());
        }
        script
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::redis::script::EVAL;

    #[test]
    fn a_script_is_built_once_and_the_cache_is_bounded() {
        let cache = UserScripts::new(&EVAL);
        assert!(Arc::ptr_eq(&cache.get("return 1"), &cache.get("return 1")));
        for number in 0..1000 {
            assert!(cache.get(&format!("return {number}")).text.contains(&format!("return {number}\n")));
        }
        assert!(cache.scripts.locked().len() <= MAX_SCRIPTS);
    }
}
