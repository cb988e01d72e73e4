use redis_lock_client::{Lock, Locks};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let client = redis::Client::open(format!("redis://127.0.0.1:{}", std::env::var("PORT")?))?;
    let connection = client.get_connection_manager().await?;
    let locks = Locks::new(client, connection);
    Lock::new("k").acquire(&locks).await?.release().await?;
    Ok(())
}
