//! `redis-lock failover`. The tests of the runbooks run it under load, in every layout.

use crate::support::{Expect, redis_lock};
use testkit::{Server, address, on_every_server, wait_until};

on_every_server! {
    fn it_moves_the_primary(flavour) needs(replicaof, own_config) {
        let old = Server::start(flavour);
        let [new, other] = [(); 2].map(|()| Server::build(flavour).replica_of(&old).start());
        redis_lock(&old, "failover --to").arg(address(&new)).succeeds();
        for replica in [&old, &other] {
            assert_eq!(replica.info_number("replication", "master_port"), u64::from(new.port()));
            wait_until("the link", || replica.is_linked());
        }
    }
}
