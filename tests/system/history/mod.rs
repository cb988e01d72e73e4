//! Concurrent clients whose recorded replies must fit one valid history.

mod exclusive;
mod mixed;
