//! Where a store is: the way to its nodes, and the way back to who waits.

use crate::options::ClientSettings;
use crate::process::system;
use crate::process::tasks::Task;
use crate::servers::address::{Place, StoreUrl};
use crate::servers::answer::Failure;
use crate::servers::dial::Route;
use crate::servers::names::Name;
use crate::servers::tcp;
use crate::stores::store::Answer;
use tokio::io::{AsyncRead, AsyncWrite};

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(super) struct Site {
    pub url: StoreUrl,
    /// One for each node.
    pub names: Vec<Name>,
    pub route: Route,
    pub settings: std::sync::Arc<ClientSettings>,
    /// That of the client's waiters. It ends in the client's part of a token.
    pub channel: String,
}

impl Site {
    /// Tells a waiter to ask again in so many ms.
    pub(super) fn wake(&self, token: &str, in_ms: u64) {
        (self.route.on_message)(self.channel.as_bytes(), format!("look {token} {in_ms} -").as_bytes());
    }

    /// Runs `work` for as long as the result lives.
    pub(super) fn start(&self, work: impl Future<Output = ()> + Send + 'static) -> Task<()> {
        self.route.process.tasks.start(work)
    }

    /// A connection to a node, without TLS.
    pub(super) async fn reach(&self, node: usize) -> Answer<Box<dyn Stream>> {
        let (sockets, unreached) = (&self.route.process.listener.sockets, |error| tcp::unreached(&error));
        match &self.url.nodes[node].place {
            Place::Tcp { host, port, .. } => {
                let stream = tcp::connect(&self.names[node].addresses(host, *port).await?).await?;
                Ok(Box::new(sockets.tcp(stream).map_err(unreached)?))
            }
            Place::Unix(path) => {
                Ok(Box::new(system::connect(path).await.and_then(|stream| sockets.unix(stream)).map_err(unreached)?))
            }
            _ => Err(Failure::not_sent("it is not known which server it is")),
        }
    }

    /// The same with TLS, if the URL says so, for this application protocol.
    #[cfg_attr(not(feature = "_tls"), allow(unused_variables))]
    pub(super) async fn encrypt(
        &self,
        node: usize,
        stream: Box<dyn Stream>,
        protocol: &str,
    ) -> Answer<Box<dyn Stream>> {
        #[cfg(feature = "_tls")]
        if let (Some(tls), Place::Tcp { host, .. }) = (&self.route.tls, &self.url.nodes[node].place) {
            let name = host.clone().try_into().map_err(|_| Failure::refused("no certificate can be for this host"))?;
            return match tls.with_alpn(vec![protocol.into()]).connect(name, stream).await {
                Ok(stream) => Ok(Box::new(stream)),
                Err(error) => Err(crate::servers::tls::refusal(&error, host)
                    .map_or_else(|| Failure::not_sent(format!("TLS: {error}")), Failure::refused)),
            };
        }
        Ok(stream)
    }
}
