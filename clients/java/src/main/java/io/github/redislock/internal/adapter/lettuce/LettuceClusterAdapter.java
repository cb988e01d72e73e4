package io.github.redislock.internal.adapter.lettuce;

import io.github.redislock.internal.adapter.Attempt;
import io.github.redislock.internal.protocol.Errors;
import io.github.redislock.internal.protocol.Key;
import io.github.redislock.internal.protocol.Protocol;
import io.github.redislock.internal.runtime.Scheduler;
import io.lettuce.core.cluster.RedisClusterClient;
import io.lettuce.core.cluster.SlotHash;
import io.lettuce.core.cluster.api.StatefulRedisClusterConnection;
import io.lettuce.core.cluster.models.partitions.ClusterPartitionParser;
import io.lettuce.core.cluster.models.partitions.Partitions;
import io.lettuce.core.cluster.models.partitions.RedisClusterNode;
import io.lettuce.core.pubsub.StatefulRedisPubSubConnection;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;

/**
 * Lettuce with a cluster.
 *
 * <p>Before version 7 Lettuce does not refresh its topology by default, and a refresh waits for
 * every node, a silent one included. So a lookup asks a few nodes itself, and requests go straight
 * to a new primary until Lettuce knows it.
 */
final class LettuceClusterAdapter extends LettuceAdapter {
    private static final int NODES_ASKED = 3;

    private final StatefulRedisClusterConnection<String, ?> cluster;
    private final Optional<RedisClusterClient> client;
    private final AtomicBoolean isRefreshing = new AtomicBoolean();
    private volatile Partitions reported = new Partitions();

    LettuceClusterAdapter(
            StatefulRedisClusterConnection<String, ?> cluster,
            Supplier<StatefulRedisPubSubConnection<String, String>> connectPubSub) {
        super(cluster, connectPubSub);
        this.cluster = cluster;
        client = LettuceInternals.clusterClient(cluster);
    }

    @Override
    public Server route(Key key) {
        int slot = SlotHash.getSlot(key.encoded());
        RedisClusterNode known = cluster.getPartitions().getPartitionBySlot(slot);
        RedisClusterNode successor = reported.getPartitionBySlot(slot);
        if (supersedes(successor, known)) {
            return new Node(this, successor.getNodeId(), true);
        }
        return new Node(this, known == null ? "" : known.getNodeId(), false);
    }

    @Override
    public void findPrimary() {
        List<RedisClusterNode> nodes = new ArrayList<>(cluster.getPartitions());
        Collections.shuffle(nodes);
        for (RedisClusterNode node : nodes.subList(0, Math.min(NODES_ASKED, nodes.size()))) {
            CompletableFuture<String> view =
                    cluster.getConnectionAsync(node.getNodeId())
                            .thenCompose(connection -> connection.async().clusterNodes());
            // Not orTimeout(), whose thread never ends and keeps its creator's class loader.
            Scheduler.SYSTEM.unlessDone(view, Protocol.ATTEMPT_TIMEOUT, () -> view.cancel(false));
            view.thenAcceptAsync(
                    text -> learn(ClusterPartitionParser.parse(text)), Scheduler.SYSTEM);
        }
    }

    private void learn(Partitions view) {
        for (int slot = 0; slot < SlotHash.SLOT_COUNT; slot++) {
            if (supersedes(
                    view.getPartitionBySlot(slot),
                    cluster.getPartitions().getPartitionBySlot(slot))) {
                reported = view;
                client.ifPresent(this::refresh);
                return;
            }
        }
    }

    private void refresh(RedisClusterClient client) {
        if (isRefreshing.compareAndSet(false, true)) {
            client.refreshPartitionsAsync()
                    .whenComplete(
                            (done, failure) -> {
                                if (failure == null) {
                                    reported = new Partitions();
                                }
                                isRefreshing.set(false);
                            });
        }
    }

    private static boolean supersedes(RedisClusterNode claimant, RedisClusterNode known) {
        if (claimant == null || known == null) {
            return claimant != null;
        }
        return claimant.getConfigEpoch() > known.getConfigEpoch()
                && !claimant.getNodeId().equals(known.getNodeId());
    }

    private void sendRouted(Attempt attempt) {
        commands.dispatch(cluster, attempt).whenComplete(attempt::complete);
    }

    private void sendDirectly(String nodeId, Attempt attempt) {
        cluster.getConnectionAsync(nodeId)
                .thenCompose(connection -> commands.dispatch(connection, attempt))
                .whenComplete(
                        (reply, failure) -> {
                            if (Errors.causes(failure)
                                    .map(Errors::code)
                                    .anyMatch(Set.of("MOVED", "ASK")::contains)) {
                                sendRouted(attempt);
                            } else {
                                attempt.complete(reply, failure);
                            }
                        });
    }

    private record Node(LettuceClusterAdapter adapter, String id, boolean isDirect)
            implements Server {
        @Override
        public boolean equals(Object other) {
            return other instanceof Node that
                    && adapter == that.adapter
                    && id.equals(that.id)
                    && isDirect == that.isDirect;
        }

        @Override
        public int hashCode() {
            return Objects.hash(id, isDirect);
        }

        @Override
        public Style style() {
            return Style.NON_BLOCKING;
        }

        @Override
        public void send(List<Attempt> attempts) {
            for (Attempt attempt : attempts) {
                if (isDirect) {
                    adapter.sendDirectly(id, attempt);
                } else {
                    adapter.sendRouted(attempt);
                }
            }
        }
    }
}
