//! The scenario steps for `get_or_run`.

use super::{Outcome, lock_options, option};
use quorlock::{Client, Lease, Result};
use std::collections::HashMap;
use std::sync::{Arc, Mutex};

/// The values that `read` and `make` use, by name.
#[derive(Clone, Default)]
pub struct Store(Arc<Mutex<HashMap<String, Entry>>>);

#[derive(Default)]
struct Entry {
    value: Option<String>,
    reads: u32,
    makes: u32,
}

impl Store {
    pub fn calls(&self, name: &str) -> Outcome {
        self.with(name, |entry| Outcome::Word(format!("{},{}", entry.reads, entry.makes)))
    }

    pub async fn get_or_run(self, client: Client, args: Vec<String>) -> Result<Outcome> {
        let lock = client.lock_with(&args[0], lock_options(&args))?;
        let (store, name) = (self.clone(), args[0].clone());
        let read = move || std::future::ready(Ok(store.read(&name)));
        let result = lock.get_or_run(read, move |_: &Lease| self.make(client, args)).await?;
        Ok(Outcome::Word(result.unwrap_or_else(str::to_owned)))
    }

    fn read(&self, name: &str) -> Option<String> {
        self.with(name, |entry| {
            entry.reads += 1;
            entry.value.clone()
        })
    }

    async fn make(self, client: Client, args: Vec<String>) -> Result<String, &'static str> {
        self.with(&args[0], |entry| entry.makes += 1);
        if let Some(other) = option(&args, "after") {
            client.lock(other).acquire().await.expect("acquire").release().await.expect("release");
        }
        let value = option(&args, "make").expect("the step has a value").to_owned();
        match option(&args, "ends") {
            Some("fails") => return Err("failed"),
            Some(_) => {}
            None => self.with(&args[0], |entry| entry.value = Some(value.clone())),
        }
        Ok(value)
    }

    fn with<T>(&self, name: &str, action: impl FnOnce(&mut Entry) -> T) -> T {
        action(self.0.lock().unwrap().entry(name.to_owned()).or_default())
    }
}
