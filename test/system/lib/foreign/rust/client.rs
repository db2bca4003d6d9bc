//! Rounds by Rust's etcd-client; libraries_test.py says what a round is.
use etcd_client::{Certificate, Client, ConnectOptions, Identity, PutOptions, TlsOptions, WatchOptions};
use std::{env, error::Error, fs, io, time::Duration};

async fn round(client: &mut Client, key: &str, value: &str) -> Result<String, Box<dyn Error>> {
    let lease = client.lease_grant(3600, None).await?.id();
    client.lease_keep_alive(lease).await?;
    let put = client.put(key, value, Some(PutOptions::new().with_lease(lease))).await?;
    let got = client.get(key, None).await?;
    let since = WatchOptions::new().with_start_revision(put.header().unwrap().revision());
    let mut watch = client.watch(key, Some(since)).await?;
    let seen = loop {
        if let Some(event) = watch.message().await?.ok_or("the watch ended")?.events().first() {
            break event.kv().unwrap().value_str()?.to_owned();
        }
    };
    match client.put("forbidden", value, None).await {
        Err(error) if error.to_string().contains("permission denied") => {
            Ok(format!("{} {seen}", got.kvs()[0].value_str()?))
        }
        other => Err(format!("not denied: {other:?}").into()),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = env::args().collect();
    let tls = TlsOptions::new()
        .ca_certificate(Certificate::from_pem(fs::read(&args[2])?))
        .identity(Identity::from_pem(fs::read(&args[3])?, fs::read(&args[4])?));
    let options = ConnectOptions::new().with_tls(tls).with_user(&args[5], &args[6]);
    let mut client = Client::connect(args[1].split(',').collect::<Vec<_>>(), Some(options)).await?;
    for line in io::stdin().lines() {
        match tokio::time::timeout(Duration::from_secs(10), round(&mut client, &args[5], &line?)).await {
            Ok(Ok(said)) => println!("{said}"),
            other => println!("error {other:?}"),
        }
    }
    Ok(())
}
