package io.github.redislock;

import redis.clients.jedis.RedisClient;

/** A server with the module, and a client of the newest Jedis. */
final class TestServer extends ServerProcess {
    /** Looks at what the locks do, and gets in their way. */
    final RedisClient control = RedisClient.create(HOST, port);

    TestServer() throws Exception {}

    @Override
    public void close() {
        control.close();
        super.close();
    }
}
