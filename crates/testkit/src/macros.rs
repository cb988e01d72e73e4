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
/// The parameter is a [`Flavour`](crate::Flavour). The needs are optional, and CONTRIBUTING.md lists them. They and the
/// server become part of the name, by which `scripts/test` selects: `a_lock_stays_in_its_database::needs::databases::redis_8_8_0`.
#[macro_export]
macro_rules! on_every_server {
    ($($tests:tt)+) => {
        $crate::on_servers! { [every] $($tests)+ }
    };
}

/// Like [`on_every_server`], for a test that CI need not repeat on every server. A list of series comes first:
/// `[redis_8_8, valkey_9_1]`.
///
/// `make test` runs the test on whichever server the machine has, listed or not. A test for a feature that some servers
/// lack must therefore also declare that feature as a need: see `FEATURES` in `scripts/test`.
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
