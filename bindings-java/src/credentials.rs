//! Passes the core's requests for credentials to Java, and its answers back.

use crate::args::Args;
use crate::handles::{self, locked};
use crate::{events, value::list};
use quorlock::{Credentials, CredentialsProvider, CredentialsRequest, Result};
use std::sync::Mutex;

type Request = Mutex<Option<CredentialsRequest>>;

/// Returns a provider that asks the Java function with this number.
pub fn provider(function: u64) -> CredentialsProvider {
    CredentialsProvider::with_request(move |request| {
        events::push(list!["credentials", function, handles::insert(Request::new(Some(request)))]);
    })
}

pub fn resolve(args: &mut Args) -> Result<()> {
    let (request, username) = (args.object::<Request>()?, args.get::<Option<String>>("username")?);
    let credentials = Credentials::new(username.unwrap_or_default(), args.get::<String>("password")?);
    locked(&request).take().into_iter().for_each(|request| request.resolve(credentials.clone()));
    Ok(())
}

pub fn reject(args: &mut Args) -> Result<()> {
    let (request, reason) = (args.object::<Request>()?, args.get::<String>("reason")?);
    locked(&request).take().into_iter().for_each(|request| request.reject(&reason));
    Ok(())
}
