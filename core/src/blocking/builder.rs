//! The builder of a blocking client.

use super::Client;
use crate::client::builder::option_setters;
use crate::{ClientOptions, CredentialsProvider, IntoUrls, Result, Wait};
use std::{fmt, path::PathBuf, time::Duration};

/// Configures a blocking [`Client`]. See [`crate::ClientBuilder`].
#[derive(Clone)]
#[must_use = "call `build` to get the client"]
pub struct ClientBuilder {
    urls: Vec<String>,
    options: ClientOptions,
}

impl Client {
    /// Starts configuring a client for one URL, or for a quorum of several. See [`crate::Client::builder`].
    pub fn builder(urls: impl IntoUrls) -> ClientBuilder {
        ClientBuilder { urls: urls.into_urls(), options: ClientOptions::default() }
    }
}

impl ClientBuilder {
    option_setters!();

    /// Creates the client, without a network call. See [`crate::ClientBuilder::build`].
    pub fn build(self) -> Result<Client> {
        Client::with_options(self.urls, self.options)
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder").field("options", &self.options).finish_non_exhaustive()
    }
}
