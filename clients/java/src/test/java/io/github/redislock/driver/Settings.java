package io.github.redislock.driver;

/** The fields of a connect request. A pool of 0 is the client's default. */
public record Settings(
        String kind,
        String host,
        int port,
        String password,
        boolean tls,
        String prefix,
        int pool,
        boolean readsReplicas) {
    public static Settings standalone(int port) {
        return new Settings("standalone", "127.0.0.1", port, null, false, "", 0, false);
    }
}
