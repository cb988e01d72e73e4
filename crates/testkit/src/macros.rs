//! Macros that make one test for each server.

/// Makes one test per supported server out of each function:
///
/// ```text
/// on_every_server! {
///     /// What must hold, in a sentence.
///     fn a_lock_stays_in_its_database(flavour) needs(databases) {
///         let server = Server::start(flavour);
///         ...
///     }
/// }
/// ```
///
/// The parameter is a [`Flavour`](crate::Flavour). The optional `needs(...)` names what the test requires of its
/// server. CONTRIBUTING.md lists the possible values. The needs and the server version become part of the test name,
/// by which `scripts/test` selects tests: `a_lock_stays_in_its_database::needs::databases::redis_8_8_0`.
#[macro_export]
macro_rules! on_every_server {
    ($($tests:tt)+) => {
        $crate::on_servers! { [every] $($tests)+ }
    };
}

/// Like [`on_every_server`], but only for the server versions in the leading list, such as `[redis_8_8, valkey_9_1]`.
/// Use it for a test that the long run need not repeat on every server.
///
/// `make test` runs the test on whichever server the machine has, even if that is not in the list. A test for a feature
/// that some servers lack must therefore also declare the feature in `needs(...)`: see `FEATURES` in
/// `tools/runner/needs.py`.
#[macro_export]
macro_rules! on_servers {
    (@tests [$($series:ident),+]) => {
        $($crate::tests_on!($series);)+
        $crate::tests_on!(by_path);
    };
    (@tests $servers:tt $module:ident $($inner:ident)*) => {
        mod $module {
            use super::BODY;
            $crate::on_servers!(@tests $servers $($inner)*);
        }
    };
    ($servers:tt $(
        $(#[$attribute:meta])*
        fn $name:ident($flavour:ident) $(needs($($need:ident),+))? $body:block
    )+) => {$(
        $(#[$attribute])*
        fn $name($flavour: $crate::Flavour) $body

        mod $name {
            const BODY: fn($crate::Flavour) = super::$name;
            $crate::on_servers!(@tests $servers $(needs $($need)+)?);
        }
    )+};
}
