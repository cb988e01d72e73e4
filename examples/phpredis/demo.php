<?php

declare(strict_types=1);

// Shows the lock at work, and fails when it does not do what it says.

require __DIR__ . '/RedisLock.php';

const NAME = 'example:phpredis';
const TTL_MS = 3000;
const PATIENCE_MS = 20000;

function connect(): Redis|RedisCluster
{
    $port = (int) (getenv('REDIS_PORT') ?: 6379);
    // A reply that is waited for in the server comes as late as PATIENCE_MS.
    $seconds = 2 * PATIENCE_MS / 1000;
    if (getenv('REDIS_CLUSTER')) {
        return new RedisCluster(null, ["127.0.0.1:$port"], $seconds, $seconds);
    }
    $redis = new Redis();
    $redis->connect('127.0.0.1', $port, $seconds, null, 0, $seconds);
    return $redis;
}

function command(Redis|RedisCluster $redis, string $name, string|int ...$words): mixed
{
    return $redis instanceof RedisCluster
        ? $redis->rawCommand(NAME, $name, NAME, ...$words)
        : $redis->rawCommand($name, NAME, ...$words);
}

function waitUntil(string $what, callable $isSo): void
{
    $deadline = hrtime(true) + PATIENCE_MS * 1_000_000;
    while (!$isSo()) {
        if (hrtime(true) > $deadline) {
            throw new Exception("it did not happen: $what");
        }
        usleep(10_000);
    }
}

/** Makes sure that `$action` ends with an exception of this kind, which says this. */
function expect(string $kind, string $words, callable $action): void
{
    try {
        $action();
    } catch (RuntimeException $error) {
        if ($error instanceof $kind && str_contains($error->getMessage(), $words)) {
            return;
        }
        throw $error;
    }
    throw new Exception("no $kind");
}

$tokenOf = fn (RedisLock $lock) => $lock->token;
$redis = connect();

// This is the process that is started below.
if (($argv[1] ?? '') === 'wait-in-line') {
    echo RedisLock::with($redis, NAME, TTL_MS, PATIENCE_MS, $tokenOf);
    exit;
}

$beside = connect();
$waiter = null;
$work = function ($lock) use ($beside, $tokenOf, &$waiter) {
    $left = 0;
    waitUntil('the lease is renewed', function () use ($beside, &$left) {
        [$before, $left] = [$left, $beside->pttl(NAME)];
        return $before > 0 && $left > $before;
    });
    $lock->check();
    $enter = fn (?int $waitMs) => fn () => RedisLock::with($beside, NAME, TTL_MS, $waitMs, $tokenOf);
    expect(LockBusy::class, 'not granted', $enter(null));
    expect(LockBusy::class, 'not granted', $enter(1));
    $waiter = popen(escapeshellarg(PHP_BINARY) . ' ' . escapeshellarg(__FILE__) . ' wait-in-line', 'r');
    waitUntil('somebody waits', fn () => count(command($beside, 'LOCK.QUEUE')) === 1);
    return $lock->token;
};
$first = RedisLock::with($redis, NAME, TTL_MS, PATIENCE_MS, $work);
$second = (int) stream_get_contents($waiter);
pclose($waiter);
if ($first <= 0 || $second <= $first) {
    throw new Exception("tokens $first and $second");
}

expect(LockLost::class, 'is over', function () use ($redis, $beside) {
    RedisLock::with($redis, NAME, TTL_MS, null, function ($lock) use ($beside) {
        $beside->del(NAME);
        expect(LockLost::class, 'is over', fn () => $lock->check());
    });
});

expect(LockLost::class, 'somebody else', function () use ($redis, $beside) {
    RedisLock::with($redis, NAME, TTL_MS, null, function ($lock) use ($beside) {
        $beside->del(NAME);
        command($beside, 'LOCK.ACQUIRE', 'another', 30000);
        expect(LockLost::class, 'somebody else', fn () => $lock->check());
    });
});
$beside->del(NAME);
