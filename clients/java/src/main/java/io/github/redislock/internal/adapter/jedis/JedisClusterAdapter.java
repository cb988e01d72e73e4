package io.github.redislock.internal.adapter.jedis;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.adapter.Subscription;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Request;

import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.JedisClusterInfoCache;
import redis.clients.jedis.exceptions.JedisAskDataException;
import redis.clients.jedis.exceptions.JedisClusterOperationException;
import redis.clients.jedis.exceptions.JedisException;
import redis.clients.jedis.exceptions.JedisRedirectionException;
import redis.clients.jedis.util.JedisClusterCRC16;
import redis.clients.jedis.util.Pool;

import java.util.Comparator;
import java.util.List;

/** Jedis with a cluster. The map of slots is the client's. */
final class JedisClusterAdapter extends JedisAdapter {
    private static final int MAX_REDIRECTS = 5;

    private final JedisClusterInfoCache slots;

    JedisClusterAdapter(JedisClusterInfoCache slots, JedisCommands commands) {
        super(commands);
        this.slots = slots;
    }

    @Override
    JedisNode nodeOfKey(Key key) {
        Pool<?> pool = slots.getSlotPool(JedisClusterCRC16.getSlot(key.encoded()));
        return pool == null ? anyNode() : nodeOf(pool);
    }

    @Override
    void onReply(Attempt attempt, Object firstReply) {
        Object reply = firstReply;
        try {
            for (int redirects = 0;
                    reply instanceof JedisRedirectionException redirect;
                    redirects++) {
                if (redirects == MAX_REDIRECTS || attempt.outcome.isDone()) {
                    throw new JedisClusterOperationException("too many redirects", redirect);
                }
                reply = follow(redirect, attempt.request);
            }
            super.onReply(attempt, reply);
        } catch (JedisException failure) {
            attempt.fail(failure);
        }
    }

    @Override
    public void subscribe(Subscription subscription) {
        anyNode().subscribe(subscription);
    }

    @Override
    public void findPrimary() {
        refreshFrom(anyNode());
    }

    @Override
    public boolean isClosed() {
        return slots.getNodes().isEmpty();
    }

    private Object follow(JedisRedirectionException redirect, Request request) {
        CommandArguments command = commands.build(request);
        JedisNode target = nodeOf(slots.setupNodeIfNotExist(redirect.getTargetNode()));
        if (redirect instanceof JedisAskDataException) {
            return target.execute(
                            List.of(JedisCommands.named("ASKING"), command), request.isRepeatable())
                    .get(1);
        }
        if (!redirect.getTargetNode().equals(slots.getSlotNode(redirect.getSlot()))) {
            refreshFrom(target);
        }
        return target.execute(List.of(command), request.isRepeatable()).get(0);
    }

    private void refreshFrom(JedisNode node) {
        node.withConnection(
                true,
                connection -> {
                    slots.renewClusterSlots(connection);
                    return null;
                });
    }

    /** Picks a node at random, if possible one whose last request did not fail. */
    private JedisNode anyNode() {
        return slots.getShuffledNodesPool().stream()
                .map(this::nodeOf)
                .min(Comparator.comparing(JedisNode::hasFailed))
                .orElseThrow(
                        () -> new JedisClusterOperationException("the Jedis client is closed"));
    }
}
