//! Installing, securing and monitoring the module.

mod acl;
mod config;
mod doctor;
mod doctor_loading;
mod eviction;
mod io_threads;
mod io_threads_aof;
mod lifecycle;
mod limits;
mod metrics;
mod module_users;
mod monitoring;
mod roles;
mod slowlog;
mod unsafe_settings;
