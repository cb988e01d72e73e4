# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_redis_lock_global_optspecs
    string join \n help u/url= h/host= p/port= tls user= sentinel= sentinel-user= cacert= cert= key= V/version
end

function __fish_redis_lock_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_redis_lock_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_redis_lock_using_subcommand
    set -l cmd (__fish_redis_lock_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c redis-lock -n "__fish_redis_lock_needs_command" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_needs_command" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_needs_command" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_needs_command" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_needs_command" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_needs_command" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_needs_command" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_needs_command" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_needs_command" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_needs_command" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -s V -l version -d 'Print version'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "run" -d 'Run a command while holding a lock'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "list" -d 'List the locks that are held'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "show" -d 'Show who holds a lock, who waits for it, and its slow log'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "release" -d 'Release a lock whose holder is gone'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "doctor" -d 'Check the servers\' configuration'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "ready" -d 'Succeed only if this node of a quorum votes'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "top" -d 'Watch the locks live'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "failover" -d 'Move the primary to a replica, without the quiet time'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "setup" -d 'Add the module to the configuration of a server on this host'
complete -c redis-lock -n "__fish_redis_lock_needs_command" -f -a "remove" -d 'Take the module out of the configuration of a server on this host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s c -l command -d 'The job as one string for $SHELL, after the key' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s w -l wait -d 'Fail if the lock is still busy after this time' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l limit -d 'Share the lock among this many jobs at most, or with --permits, this many permits' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l permits -d 'Take this many of the permits of --limit, all or none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s E -l conflict-exit-code -d 'The exit status if the lock is busy' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l ttl -d 'The lease, which is renewed while the job runs: by default 30s, or the server\'s limit if lower' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l at-least -d 'Keep the lock for this long even if the job ends sooner; raises a shorter lease' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l at-most -d 'Stop the job so that the lock is free after this time; lowers a longer lease' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l grace -d 'The time between TERM and KILL: by default 10s, or a fifth of the lease if shorter' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l failover-timeout -d 'How long to retry in an outage, even with -n' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s n -l nonblock -d 'Fail at once if the lock is busy'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s s -l shared -d 'Acquire a shared (read) lock'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s x -l exclusive -d 'Acquire an exclusive lock (the default)'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -s o -l close -d 'Accepted for compatibility with flock. The job never inherits the connection'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l quorum -d 'Acquire the lock over a quorum; the URLs are those of coordinators'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l local -d 'Acquire the lock on this server alone, without a warning that it is part of a quorum'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l verbose -d 'Say when the lock is acquired, or busy'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand run" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l match -d 'List only keys that match this glob' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l foreign -d 'Also list strings and hashes, which may be other libraries\' locks'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l json -d 'Print JSON'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand list" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l count -d 'How many holders and waiters to show at most. For a quorum lock, limits only the waiters' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l quorum -d 'The lock is held over a quorum, and the URLs are those of coordinators'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l json -d 'Print JSON'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand show" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l token -d 'The token of the grant to release, as `show` prints it' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l quorum -d 'The lock is held over a quorum, and the URLs are those of coordinators'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l local -d 'Release on this server alone, although it is a node of a quorum'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l json -d 'Print JSON'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand release" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l before-aof -d 'Only check that the append-only file is safe for the server with this run ID' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l json -d 'Print JSON'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l best-effort -d 'Accept the gaps of the defaults, where no server has lock.max-ttl: a lost disk, a power cut or an unusual failover can give a lock a second holder'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand doctor" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand ready" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l match -d 'Scan only keys that match this glob; contended and watched locks are not filtered' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l limit -d 'Keys to scan per node and refresh: by default 1000, or all when printing the locks once' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l interval -d 'Milliseconds between two refreshes' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l foreign -d 'Also show strings and hashes, which may be other libraries\' locks'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l slowlog -d 'Show the slow log instead of the locks'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l once -d 'Print a table once'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l json -d 'Print JSON once'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand top" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l to -d 'The replica to promote, instead of the one that is furthest ahead' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l timeout -d 'How long each step may take. With --before-stop, the limit for everything, 60s by default' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l accept-quiet-time -d 'Go ahead even if no proof can end the quiet time of the new primary'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l without-module -d 'Go ahead even if the replicas lack the module, in order to remove it'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l dry-run -d 'Only check whether a failover would work, and change nothing'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l no-rewrite -d 'Do not save the roles with CONFIG REWRITE, for servers whose configuration is generated'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l before-stop -d 'Prepare for the stop of the server at --url: a primary hands over, a replica waits until it can be spared'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand failover" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l max-ttl -d 'The longest lease, and so the pause after a restart. By default that of the server\'s primary or replicas, or 60s' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l module -d 'The path of the module' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l yes -d 'Apply the plan, instead of only showing it'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l force -d 'Go on although a check fails. The next restart can then lose data'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l stop-hook -d 'Instead, install the systemd drop-in that hands over before the server stops'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l best-effort -d 'Add the module with its defaults, without lock.max-ttl and min-replicas-to-write. A lost disk, a power cut or an unusual failover can then give a lock a second holder'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand setup" -l tls -d 'Connect with TLS, as rediss:// does'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -s u -l url -d 'The server: redis://[user@]host[:port][/database], rediss:// for TLS, or host:port. Repeat it for more Sentinels, cluster nodes or coordinators' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -s h -l host -d 'The server\'s host, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -s p -l port -d 'The server\'s port, as for redis-cli' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l user -d 'The ACL user, if the URL names none' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l sentinel -d 'The URLs are those of Sentinels, which know the primary by this name' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l sentinel-user -d 'The ACL user on the Sentinels' -r
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l cacert -d 'The CA certificates, in PEM format, instead of those of the system' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l cert -d 'The client certificate, in PEM format' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l key -d 'The private key of the client certificate' -r -F
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l yes -d 'Apply the plan, instead of only showing it'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l force -d 'Go on although a check fails. The next restart can then lose data'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l help -d 'Print help, as -h does without a host'
complete -c redis-lock -n "__fish_redis_lock_using_subcommand remove" -l tls -d 'Connect with TLS, as rediss:// does'
