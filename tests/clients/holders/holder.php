<?php

declare(strict_types=1);

// The PHP holder of ../bad_days.py. usage: holder.php TTL WORK [watchdog | retries]

require __DIR__ . '/../../../examples/phpredis/RedisLock.php';

function connect(): Redis
{
    $redis = new Redis();
    $redis->connect('127.0.0.1', (int) getenv('REDIS_PORT'), 5, null, 0, 120);
    return $redis;
}

[, $ttlMs, $kind, $option] = [...$argv, ''];
$redis = connect();
if ($option === 'retries') {
    // As examples/README.md advises.
    $redis->setOption(Redis::OPT_BACKOFF_BASE, 500);
    $redis->setOption(Redis::OPT_BACKOFF_CAP, 500);
    $redis->setOption(Redis::OPT_MAX_RETRIES, 60);
}
$work = function (RedisLock $lock) use ($kind) {
    echo "working\n";
    if ($kind === 'call') {
        connect()->blPop(['finish'], 0);
    }
    while (!file_exists('finish')) {
        usleep(100_000);
    }
    $lock->check();
    echo "checked\n";
};
try {
    RedisLock::with($redis, 'order:17', (int) $ttlMs, null, $work, watchdog: $option === 'watchdog');
} catch (LockLost) {
    exit(76);
}
