package io.github.redislock.driver;

import io.github.redislock.LockException;
import io.github.redislock.LockHolder;
import io.github.redislock.LockInfo;
import io.github.redislock.LockOptions;
import io.github.redislock.RedisLock;
import io.github.redislock.RedisLocks;
import io.github.redislock.RedisMultiLock;
import io.github.redislock.testing.MemoryServer;

import org.json.JSONObject;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.OutputStream;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * The driver of this package for the conformance suite, which describes the requests and the
 * answers.
 */
public final class Driver {
    private static final Map<String, Object> OK = Map.of("ok", true);
    private static final Map<String, Object> BUSY = Map.of("error", "busy");
    private static final PrintStream ANSWERS =
            new PrintStream(System.out, true, StandardCharsets.UTF_8);
    static final Executor NEW_THREAD = task -> daemon(task).start();
    private static final Map<Class<?>, String> ERRORS =
            Map.of(
                    InterruptedException.class,
                    "cancelled",
                    LockException.Busy.class,
                    "busy",
                    LockException.Lost.class,
                    "lost",
                    LockException.Deadlock.class,
                    "deadlock",
                    LockException.QueueFull.class,
                    "queue-full",
                    LockException.Closed.class,
                    "closed");

    private final Map<Integer, Holder> holders = new HashMap<>();
    private final Map<Integer, LockInfo> inspections = new ConcurrentHashMap<>();
    private final List<Application> applications = new CopyOnWriteArrayList<>();
    private final Map<Integer, Listener> listeners = new ConcurrentHashMap<>();
    private volatile Application application;
    private volatile RedisLocks locks;
    private volatile MemoryServer memory;

    private Driver() {}

    public static void main(String[] arguments) throws IOException {
        Driver driver = new Driver();
        BufferedReader lines =
                new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            JSONObject request = new JSONObject(line);
            if (request.getString("op").equals("exit")) {
                driver.locks.close();
                driver.disconnect();
                return;
            }
            driver.dispatch(request);
        }
        Runtime.getRuntime().halt(0);
    }

    static Thread daemon(Runnable task) {
        Thread thread = new Thread(task);
        thread.setDaemon(true);
        return thread;
    }

    private void dispatch(JSONObject request) {
        int id = request.getInt("id");
        String op = request.getString("op");
        switch (op) {
            case "acquire", "hold_many" -> {
                Holder holder = new Holder();
                holders.put(id, holder);
                run(
                        id,
                        holder.executor(),
                        () ->
                                op.equals("acquire")
                                        ? acquire(holder, request)
                                        : holdMany(holder, request));
            }
            case "resume" -> {
                Holder holder = new Holder();
                holders.put(id, holder);
                holder.endIfEmpty();
                run(
                        id,
                        NEW_THREAD,
                        () ->
                                Map.of(
                                        "token",
                                        holder.adopt(locks.resume(request.getString("handle")))));
            }
            case "extend", "export", "guard", "reenter" -> {
                Holder holder = holders.get(request.getInt("lock"));
                holders.put(id, holder);
                run(id, holder.executor(), () -> holder.use(request));
            }
            case "inspect" -> run(id, NEW_THREAD, () -> inspect(request));
            case "force_release" -> {
                LockInfo info = inspections.get(request.getInt("inspected"));
                run(
                        id,
                        NEW_THREAD,
                        () -> Map.of("released", locks.forceRelease(info.holders().get(0))));
            }
            case "run" -> run(id, NEW_THREAD, () -> Map.of("result", runUnderLock(request)));
            case "cancel" -> {
                holders.get(request.getInt("acquire")).cancel();
                answer(id, OK);
            }
            case "lost" ->
                    holders.get(request.getInt("lock"))
                            .lost
                            .thenRun(() -> answer(id, Map.of("lost", true)));
            case "held" -> {
                Holder holder = holders.get(request.getInt("lock"));
                run(
                        id,
                        holder.executor(),
                        () -> {
                            Thread.sleep(request.getLong("block"));
                            return Map.of("held", holder.isHeld());
                        });
            }
            case "release" -> {
                Holder holder = holders.get(request.getInt("lock"));
                run(id, holder.executor(), () -> Map.of("held", holder.release() == 1));
            }
            case "release_many" -> {
                Holder holder = holders.get(request.getInt("locks"));
                run(id, holder.executor(), () -> Map.of("held", holder.release()));
            }
            case "listen" -> {
                CompletableFuture<String> first = new CompletableFuture<>();
                first.thenAccept(message -> answer(id, Map.of("message", message)));
                NEW_THREAD.execute(
                        () -> application.listen(request.getString("channel"), first::complete));
            }
            case "contend" -> run(id, NEW_THREAD, () -> contend(request));
            case "churn" ->
                    run(id, NEW_THREAD, () -> Map.of("rounds", new Churn(locks, request).run()));
            case "nest" -> run(id, NEW_THREAD, () -> nest(request, 0));
            default -> run(id, NEW_THREAD, () -> perform(op, request));
        }
    }

    private Map<String, Object> perform(String op, JSONObject request) throws Exception {
        switch (op) {
            case "connect" -> connect(request);
            case "get" -> application.get(request.getString("key"));
            case "blpop" -> application.blpop(request.getString("key"));
            case "occupy" -> memory.occupy(request.getString("key"));
            case "revoke" -> {
                memory.revoke(request.getString("key"));
                return eventsOrOk(request);
            }
            case "set_reachable" -> memory.setReachable(request.getBoolean("reachable"));
            case "held_keys" -> {
                return Map.of("keys", memory.heldKeys());
            }
            case "observe" -> {
                Listener listener =
                        new Listener(locks, request.getString("does"), request.optLong("ms"));
                listeners.put(request.getInt("id"), listener);
                locks.addListener(listener);
            }
            case "events" -> {
                return eventsOrOk(request);
            }
            case "unobserve" -> locks.removeListener(listeners.get(request.getInt("listener")));
            case "close" -> {
                locks.close();
                return eventsOrOk(request);
            }
            case "cancel_release" -> {
                Holder holder = holders.get(request.getInt("lock"));
                Thread releasing = holder.thread.submit(Thread::currentThread).get();
                holder.thread.execute(holder::release);
                Thread.sleep(request.getLong("ms"));
                releasing.interrupt();
            }
            case "disconnect" -> disconnect();
            case "misconfigure" -> {
                Duration bad = Duration.ofNanos(1000);
                boolean isTtl = request.getString("setting").equals("ttl");
                locks.get(
                                "k",
                                isTtl
                                        ? LockOptions.DEFAULT.withTtl(bad)
                                        : LockOptions.DEFAULT.withKeep(bad))
                        .lock();
            }
            default -> throw new IllegalArgumentException("op: " + op);
        }
        return OK;
    }

    private Map<String, Object> eventsOrOk(JSONObject request) {
        return request.has("listener")
                ? Map.of("events", listeners.get(request.getInt("listener")).recorded())
                : OK;
    }

    private void connect(JSONObject request) throws Exception {
        boolean tls = !request.isNull("tls_ca");
        if (tls) {
            trust(Path.of(request.getString("tls_ca")));
        }
        if (request.getString("kind").equals("memory")) {
            memory = new MemoryServer();
            locks = new RedisLocks(memory);
        } else if (request.getString("kind").equals("quorum")) {
            for (Object port : request.getJSONArray("ports")) {
                open(request, "standalone", (Integer) port);
            }
            locks = RedisLocks.quorum(applications.stream().map(Application::connector).toList());
        } else {
            open(request, request.getString("kind"), request.getInt("port"));
            locks = new RedisLocks(application.connector());
        }
    }

    private void open(JSONObject request, String kind, int port) {
        Settings settings =
                new Settings(
                        kind,
                        request.getString("host"),
                        port,
                        request.optString("password", null),
                        !request.isNull("tls_ca"),
                        request.getString("prefix"),
                        request.optInt("pool"),
                        request.optBoolean("replica_reads"));
        applications.add(Application.open(request.getString("client"), settings));
        application = applications.get(0);
    }

    private void disconnect() {
        applications.forEach(Application::close);
        applications.clear();
    }

    private RedisLock lockOf(JSONObject request) {
        LockOptions options = options(request);
        RedisLock lock =
                locks.get(request.getString("key"), options)
                        .withHoldAtLeast(Duration.ofMillis(request.optLong("hold_at_least")));
        if (!request.isNull("failover_timeout")) {
            lock = lock.withFailoverTimeout(Duration.ofMillis(request.getLong("failover_timeout")));
        }
        if (!request.isNull("permits")) {
            lock = lock.withPermits(request.getInt("permits"));
        }
        if (!request.isNull("hold_at_most")) {
            lock = lock.withHoldAtMost(Duration.ofMillis(request.getLong("hold_at_most")));
        }
        return request.optBoolean("renew", true) ? lock : lock.withFixedLease(options.ttl());
    }

    private int runUnderLock(JSONObject request) throws InterruptedException {
        RedisLock.Work<Integer, InterruptedException> work =
                () -> {
                    Thread.sleep(request.getLong("work"));
                    if (request.optBoolean("fail")) {
                        throw new IllegalStateException("work failed");
                    }
                    return 42;
                };
        return request.isNull("wait")
                ? lockOf(request).call(work)
                : lockOf(request).call(Duration.ofMillis(request.getLong("wait")), work);
    }

    private Map<String, Object> inspect(JSONObject request) {
        LockInfo info = locks.inspect(request.getString("key"));
        inspections.put(request.getInt("id"), info);
        return Map.of(
                "locked",
                info.isLocked(),
                "waiters",
                info.waiters(),
                "permits",
                info.holders().stream().map(LockHolder::permits).toList(),
                "grants",
                info.holders().stream().map(Driver::describe).toList());
    }

    private static Map<String, Object> describe(LockHolder holder) {
        return Map.of(
                "owner",
                holder.owner(),
                "token",
                holder.token().isPresent() ? holder.token().getAsLong() : JSONObject.NULL,
                "ttl",
                holder.timeLeft().<Object>map(Duration::toMillis).orElse(JSONObject.NULL));
    }

    private Map<String, Object> acquire(Holder holder, JSONObject request)
            throws InterruptedException {
        try {
            if (request.has("keys")) {
                return acquireAll(holder, request);
            }
            RedisLock lock = lockOf(request);
            boolean isHeld =
                    request.optBoolean("handle")
                            ? holder.acquireHandle(lock, request)
                            : holder.acquire(lock, request);
            if (isHeld) {
                return Map.of("token", holder.token());
            }
            return request.optBoolean("try") ? Map.of("token", JSONObject.NULL) : BUSY;
        } finally {
            holder.endIfEmpty();
        }
    }

    private Map<String, Object> acquireAll(Holder holder, JSONObject request)
            throws InterruptedException {
        List<String> keys =
                request.getJSONArray("keys").toList().stream().map(String::valueOf).toList();
        if (!request.isNull("hold_at_most")) {
            throw new UnsupportedOperationException(
                    "a RedisMultiLock has no withHoldAtMost, so this would not compile");
        }
        RedisMultiLock lock = locks.getMultiLock(keys, options(request));
        if (!request.isNull("failover_timeout")) {
            lock = lock.withFailoverTimeout(Duration.ofMillis(request.getLong("failover_timeout")));
        }
        if (holder.acquireAll(lock, request)) {
            return Map.of("tokens", lock.tokens());
        }
        return request.optBoolean("try") ? Map.of("tokens", JSONObject.NULL) : BUSY;
    }

    private Map<String, Object> holdMany(Holder holder, JSONObject request)
            throws InterruptedException {
        LockOptions options = options(request);
        for (int number = 0; number < request.getInt("count"); number++) {
            holder.acquire(locks.get(request.getString("prefix") + number, options), request);
        }
        return OK;
    }

    private Map<String, Object> contend(JSONObject request) throws Exception {
        RedisLock lock = locks.get(request.getString("key"));
        AtomicInteger inside = new AtomicInteger();
        List<Integer> seen = new CopyOnWriteArrayList<>();
        Callable<Void> worker =
                () -> {
                    for (int round = 0; round < request.getInt("rounds"); round++) {
                        lock.lock();
                        seen.add(inside.incrementAndGet());
                        Thread.sleep(5);
                        inside.decrementAndGet();
                        lock.unlock();
                    }
                    return null;
                };
        ExecutorService threads = Executors.newCachedThreadPool(Driver::daemon);
        for (Future<Void> done :
                threads.invokeAll(Collections.nCopies(request.getInt("workers"), worker))) {
            done.get();
        }
        threads.shutdown();
        return Map.of("entered", seen.size(), "most_inside", Collections.max(seen));
    }

    private Map<String, Object> nest(JSONObject request, int depth) throws InterruptedException {
        if (depth == request.getJSONArray("keys").length()) {
            return OK;
        }
        RedisLock lock = locks.get(request.getJSONArray("keys").getString(depth));
        if (!Holder.lock(lock, request)) {
            return BUSY;
        }
        try {
            return nest(request, depth + 1);
        } finally {
            lock.unlock();
        }
    }

    private static LockOptions options(JSONObject request) {
        LockOptions options = LockOptions.DEFAULT;
        if (!request.isNull("ttl")) {
            options = options.withTtl(Duration.ofMillis(request.getLong("ttl")));
        }
        if (!request.isNull("keep")) {
            options = options.withKeep(Duration.ofMillis(request.getLong("keep")));
        }
        return request.optBoolean("shared")
                ? options.withShared()
                : options.withLimit(request.optInt("limit", 1));
    }

    private static void run(int id, Executor thread, Callable<Map<String, Object>> operation) {
        thread.execute(
                () -> {
                    try {
                        answer(id, operation.call());
                    } catch (Exception | LinkageError failure) {
                        String text =
                                Stream.iterate(failure, Objects::nonNull, Throwable::getCause)
                                        .map(Throwable::toString)
                                        .collect(Collectors.joining(": "));
                        answer(
                                id,
                                Map.of(
                                        "error",
                                        ERRORS.getOrDefault(failure.getClass(), "other"),
                                        "text",
                                        text));
                    }
                });
    }

    private static void answer(int id, Map<String, Object> fields) {
        ANSWERS.println(new JSONObject(fields).put("id", id));
    }

    /** Makes a certificate authority known to all clients of this process. */
    private static void trust(Path certificate) throws Exception {
        char[] password = "changeit".toCharArray();
        KeyStore store = KeyStore.getInstance("PKCS12");
        store.load(null, password);
        try (InputStream file = Files.newInputStream(certificate)) {
            store.setCertificateEntry(
                    "authority", CertificateFactory.getInstance("X.509").generateCertificate(file));
        }
        Path trusted = Files.createTempFile(certificate.getParent(), "trusted", ".p12");
        try (OutputStream file = Files.newOutputStream(trusted)) {
            store.store(file, password);
        }
        System.setProperty("javax.net.ssl.trustStore", trusted.toString());
        System.setProperty("javax.net.ssl.trustStorePassword", new String(password));
    }
}
