package io.github.redislock;

import io.github.redislock.driver.Application;
import io.github.redislock.driver.Settings;

/** Makes the clients as an application would: with their default settings. */
final class Connections {
    private Connections() {}

    static RedisConnector open(String client, int port) {
        return Application.open(client, Settings.standalone(port)).connector();
    }
}
