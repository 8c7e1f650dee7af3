//! One connection to MySQL or MariaDB. Statements are plain texts, which every proxy passes on; what users have named stands there in hex.

use crate::servers::address::Place;
use crate::servers::answer::Failure;
use crate::stores::site::Site;
use crate::stores::store::Answer;
use mysql_async::prelude::{FromRow, Queryable};
use mysql_async::{Conn, Error, OptsBuilder, Row};

pub(super) struct Session(Conn);

/// A literal.
pub(super) fn hex(bytes: impl AsRef<[u8]>) -> String {
    let digits = bytes
        .as_ref()
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .flat_map(|digit| char::from_digit(digit.into(), 16));
    format!("X'{}'", digits.collect::<String>())
}

impl Session {
    pub(super) async fn open(site: &Site, node: usize) -> Answer<Session> {
        let login = &site.route.address;
        let options = OptsBuilder::default()
            .user(login.username.as_ref())
            .pass(login.password.as_ref())
            .db_name(Some(&site.url.database));
        let options = options.prefer_socket(false).client_found_rows(true).init(vec!["SET autocommit = 1"]);
        let options = match &site.url.nodes[node].place {
            Place::Tcp { host, port, .. } => {
                let found = site.names[node]
                    .addresses(host, *port)
                    .await?
                    .iter()
                    .map(|address| address.ip())
                    .collect::<Vec<_>>();
                options.ip_or_hostname(host).tcp_port(*port).resolved_ips(Some(found))
            }
            socket => options.socket(Some(socket.to_string())),
        };
        #[cfg(feature = "_tls")]
        let options = options.ssl_opts(login.tls().then(|| tls(&site.settings)).transpose()?);
        Conn::new(options).await.map(Session).map_err(failure)
    }

    pub(super) async fn rows<T: FromRow>(&mut self, query: String) -> Answer<Vec<T>> {
        let rows: Vec<Row> = self.0.query(query).await.map_err(failure)?;
        rows.into_iter()
            .map(|row| T::from_row_opt(row).map_err(|_| Failure::unanswered("a row that quorlock has not written")))
            .collect()
    }

    /// Whether it found a row.
    pub(super) async fn change(&mut self, statement: String) -> Answer<bool> {
        self.rows::<Row>(statement).await?;
        Ok(self.0.affected_rows() > 0)
    }
}

/// The crate makes its own connection, and checks by the rules of the web.
#[cfg(feature = "_tls")]
fn tls(settings: &crate::options::ClientSettings) -> Answer<mysql_async::SslOpts> {
    let read =
        |pem: &crate::options::Pem| pem.read().map(|text| text.as_bytes().to_vec().into()).map_err(Failure::refused);
    let mut options = mysql_async::SslOpts::default();
    if let Some(trusted) = &settings.ca_file {
        options = options.with_disable_built_in_roots(true).with_root_certs(vec![read(trusted)?]);
    }
    if let (Some(certificate), Some(key)) = (&settings.client_cert, &settings.client_key) {
        options = options.with_client_identity(Some(mysql_async::ClientIdentity::new(read(certificate)?, read(key)?)));
    }
    Ok(options)
}

fn failure(error: Error) -> Failure {
    let Error::Server(said) = error else {
        let cause = error.to_string().replace("Input/output error: ", "");
        let of_tls = ["certificate", "SSL", "fatal alert"].iter().any(|word| cause.contains(word));
        return if of_tls { Failure::refused(cause) } else { Failure::unanswered(cause) };
    };
    let code = said.code.to_string();
    match said.code {
        // A shutdown, the table is gone, read-only, killed, idle for too long: all begins anew.
        1053 | 1146 | 1290 | 1792 | 1836 | 1927 | 4031 => Failure::unanswered(said.message),
        // The login, the database, rights, TLS is required.
        1044 | 1045 | 1049 | 1130 | 1142 | 1698 | 3159 => Failure { code, ..Failure::refused(said.message) },
        _ => Failure { code, ..Failure::unanswered(said.message) },
    }
}
