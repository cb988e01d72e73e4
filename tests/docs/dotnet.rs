//! Sends the commands of the example for .NET, whose C# no test compiles.

use testkit::{Server, on_every_server, wait_until};

use crate::pages::blocks_in;

fn between<'t>(text: &'t str, start: &str, end: &str) -> &'t str {
    let (_, rest) = text.split_once(start).unwrap();
    rest.split_once(end).unwrap().0
}

/// The example's two commands, acquire and release, for the key `k`.
fn commands(owner: &str) -> [String; 2] {
    let [block] = &blocks_in("csharp")[..] else {
        panic!("this test covers exactly one block");
    };
    let code = block.lines.concat();
    let calls = code.split("db.ExecuteAsync").skip(1).map(|call| {
        between(call, "(", ")")
            .replace("request", between(&code, "request = [", "]"))
            .replace("key", "k")
            .replace("owner", owner)
            .replace([',', '"'], "")
    });
    calls.collect::<Vec<_>>().try_into().unwrap()
}

on_every_server! {
    fn dotnet_commands_queue_on_one_connection_and_report_a_lost_lock(flavour) {
        let [alice_acquires, alice_releases] = commands("alice");
        let [bob_acquires, bob_releases] = commands("bob");
        let [carol_acquires, _] = commands("carol");
        for protocol in [2, 3] {
            let server = Server::start(flavour);
            let mut connection = server.raw();
            connection.call(("HELLO", protocol));
            let first = connection.call(alice_acquires.as_str()).as_int();
            assert!(first > 0);

            // Pipeline the requests, so that no delay of the test costs bob his place.
            let requests = [&bob_acquires, &bob_acquires, &alice_releases, &carol_acquires, &bob_acquires];
            let replies = connection.pipeline(requests.map(String::as_str));
            assert_eq!(replies[..4], [0, 0, 1, 0]);
            assert!(replies[4].as_int() > first);

            // Carol stops asking, as after a cancellation.
            wait_until("the abandoned place to expire", || server.info_number("lock", "lock_waiters") == 0);
            assert_eq!(server.call("DEL k"), 1);
            assert_eq!(connection.call(bob_releases.as_str()), -1);
        }
    }
}
