//! Moves money among ten accounts, from many tasks at once: none is made, none is lost, no account is overdrawn.
//!
//!     account_transfer [tasks] [transfers of each]

use quorlock::{Atomic, Client, Value};
use std::error::Error;
use std::time::Duration;
use tokio::task::JoinSet;

const ACCOUNTS: u32 = 10;

fn account(number: u32) -> String {
    format!("account:{}", number % ACCOUNTS)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut args = std::env::args().skip(1);
    let tasks = args.next().map_or(Ok(50), |text| text.parse())?;
    let transfers = args.next().map_or(Ok(100), |text| text.parse())?;

    let url = std::env::var("REDIS_URLS").unwrap_or_else(|_| "redis://localhost".into());
    // A transfer whose answer does not come in this time may have been made or not: the error's outcome is unknown then.
    let client = Client::builder(&*url).server_timeout(Duration::from_secs(5)).build()?;
    let bank = client.atomic();

    // Opened with 100 each, unless they exist.
    for number in 0..ACCOUNTS {
        bank.compare_and_set(&account(number), None, Some(b"100"), None).await?;
    }

    let mut clerks = JoinSet::new();
    for task in 0..tasks {
        clerks.spawn(clerk(bank.clone(), task, transfers));
    }
    let mut made = 0;
    while let Some(clerk) = clerks.join_next().await {
        made += clerk??;
    }

    println!("{made} transfers made, {} refused", tasks * transfers - made);
    println!("{} in all accounts", sum(&bank).await?);
    client.close(Duration::ZERO).await?;
    Ok(())
}

/// Makes its transfers, and gives how many were made: the others would have overdrawn an account.
async fn clerk(bank: Atomic, task: u32, transfers: u32) -> quorlock::Result<u32> {
    let mut made = 0;
    for number in 0..transfers {
        // From any account to any other one, of 1 to 97.
        let from = task + number;
        let to = from + 1 + (task * 7 + number * 3) % (ACCOUNTS - 1);
        let amount = i64::from((task * 31 + number * 17) % 97 + 1);
        if let Some(left) = bank.transfer(&account(from), &account(to), amount).await? {
            assert!(left.from >= 0);
            made += 1;
        }
    }
    Ok(made)
}

/// All accounts as they are at one moment.
async fn sum(bank: &Atomic) -> Result<i64, Box<dyn Error>> {
    let keys: Vec<String> = (0..ACCOUNTS).map(account).collect();
    let read: Vec<&[u8]> = [b"MGET".as_slice()].into_iter().chain(keys.iter().map(|key| key.as_bytes())).collect();
    let read = &read;
    bank.transaction(&keys, Default::default(), |tx| async move {
        let Value::Array(balances) = tx.read(read).await? else { return Err("MGET gives a list".into()) };
        balances.iter().try_fold(0, |sum, balance| {
            let balance = balance.as_bytes().ok_or("an account is missing")?;
            Ok(sum + std::str::from_utf8(balance)?.parse::<i64>()?)
        })
    })
    .await
}
