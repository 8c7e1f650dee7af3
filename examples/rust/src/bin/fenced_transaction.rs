//! Updates an order in a fenced transaction on PostgreSQL, with sqlx. The table `orders` needs no fence column.
//!
//!     DATABASE_URL=postgresql://localhost/shop fenced_transaction 42 paid [seconds of work before the transaction]

use quorlock::sql::{self, Claim, ClaimOptions, Dialect};
use quorlock::{Client, ErrorKind, Lease};
use sqlx::{AssertSqlSafe, PgPool, PgTransaction};
use std::error::Error;
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let order: i64 = args.next().ok_or("which order?")?.parse()?;
    let state = args.next().ok_or("which state?")?;
    let work = args.next().map_or(Ok(0.0), |text| text.parse())?;

    let db = PgPool::connect(&std::env::var("DATABASE_URL")?).await?;
    sqlx::raw_sql(AssertSqlSafe(sql::create_table_statement(Dialect::PostgreSql))).execute(&db).await?;

    let urls = std::env::var("REDIS_URLS").unwrap_or_else(|_| "redis://localhost".into());
    let client = Client::new(urls.split(',').collect::<Vec<_>>())?;
    let lock = client.lock(format!("orders/{order}")).ttl(Duration::from_secs(2)).wait(Duration::from_secs(5));
    let lease = lock.acquire().await?;
    println!("holding the lock with fence {}", lease.fence());
    tokio::time::sleep(Duration::from_secs_f64(work)).await;

    let mut transaction = begin_fenced(&db, &lease).await.map_err(|error| format!("refused: {error}"))?;
    sqlx::query("UPDATE orders SET state = $2 WHERE id = $1")
        .bind(order)
        .bind(state)
        .execute(&mut *transaction)
        .await?;
    transaction.commit().await?;
    println!("written");

    lease.release().await?;
    client.close(Duration::ZERO).await?;
    Ok(())
}

/// Begins a transaction that runs after those of earlier holders, or fails with Stale if a newer holder has committed one.
async fn begin_fenced(db: &PgPool, lease: &Lease) -> Result<PgTransaction<'static>, Box<dyn Error>> {
    let mut options = ClaimOptions::default();
    options.first_statement = true;
    let mut attempts = 1;
    loop {
        let mut claim = Claim::new(lease, Dialect::PostgreSql, options)?;
        let mut transaction = db.begin().await?;
        while let Some(statement) = claim.statement() {
            let result =
                sqlx::query_scalar(AssertSqlSafe(statement)).persistent(false).fetch_all(&mut *transaction).await;
            match result {
                Ok(values) => claim.succeeded(&values),
                Err(sqlx::Error::Database(error)) => {
                    _ = claim.failed(&error.code().unwrap_or_default(), error.message())
                }
                Err(error) => return Err(error.into()),
            }
        }
        // Dropping the transaction rolls it back.
        match claim.finish(lease) {
            Ok(()) => return Ok(transaction),
            Err(error) if error.kind() == ErrorKind::Conflict && attempts < sql::MAX_CLAIM_ATTEMPTS => attempts += 1,
            Err(error) => return Err(error.into()),
        }
    }
}
