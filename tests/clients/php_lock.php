<?php

declare(strict_types=1);

// What the PHP lock does to the alarm and the connection of its caller. Each case runs in a process of its own.

require __DIR__ . '/../../examples/phpredis/RedisLock.php';

const TTL_MS = 60_000;

function connect(bool $isPersistent = false): Redis|RedisCluster
{
    $port = (int) getenv('REDIS_PORT');
    if (getenv('REDIS_CLUSTER')) {
        return new RedisCluster(null, ["127.0.0.1:$port"], 30, 30, $isPersistent);
    }
    $redis = new Redis();
    $isPersistent ? $redis->pconnect('127.0.0.1', $port) : $redis->connect('127.0.0.1', $port);
    return $redis;
}

function ensure(bool $isSo, string $what): void
{
    $isSo || throw new Error("not so: $what");
}

/** Repeats `$step` until the condition holds, and returns how many seconds that took. */
function until(string $what, callable $isSo, ?callable $step = null): float
{
    $start = hrtime(true);
    while (!$isSo()) {
        ensure(hrtime(true) - $start < 15e9, $what);
        $step && $step();
        usleep(50_000);
    }
    return (hrtime(true) - $start) / 1e9;
}

function untilRenewed(Redis|RedisCluster $redis, string $key): void
{
    $left = PHP_INT_MAX;
    until("$key is renewed", function () use ($redis, $key, &$left) {
        [$before, $left] = [$left, $redis->pttl($key)];
        return $left > $before;
    });
}

function thrownBy(callable $action): ?Exception
{
    try {
        $action();
        return null;
    } catch (Exception $error) {
        return $error;
    }
}

/** Sets an alarm, and returns a function that says how often it has rung. */
function alarm(int $seconds, ?callable $then = null): Closure
{
    $rings = 0;
    pcntl_async_signals(true);
    pcntl_signal(SIGALRM, function () use (&$rings, $then) {
        $rings++;
        $then && $then();
    });
    pcntl_alarm($seconds);
    return function () use (&$rings) {
        return $rings;
    };
}

function start(array $command, &$pipes = null): mixed
{
    return proc_open([PHP_BINARY, ...$command], [1 => ['pipe', 'w'], 2 => ['redirect', 1]], $pipes);
}

// A request to the web server of one case.
if (PHP_SAPI === 'cli-server') {
    $use = fn () => RedisLock::with(connect((bool) $_GET['persistent']), 'php:web', TTL_MS, null, fn () => 1, true);
    exit(get_debug_type(thrownBy($use)));
}

$anywhere = [
    'the prefix is honoured' => function ($redis, $key) {
        $redis->setOption(Redis::OPT_PREFIX, 'shop:');
        RedisLock::with($redis, $key, 6000, null, function ($lock) use ($key) {
            ensure(connect()->exists($key) === 0, 'the bare name is free');
            untilRenewed(connect(), "shop:$key");
            $lock->check();
        });
    },
    'watchdog refuses a persistent connection' => function ($redis, $key) {
        $use = fn ($redis) => fn () => RedisLock::with($redis, $key, TTL_MS, null, fn () => 1, true);
        ensure(thrownBy($use(connect(true))) instanceof InvalidArgumentException, 'it is refused');
        ensure(thrownBy($use($redis)) === null, 'another connection of the process is accepted');
        RedisLock::with(connect(true), $key, TTL_MS, null, fn () => 1);
    },
];

$onOneServer = [
    'an earlier alarm rings under the lock, which is still renewed' => function ($redis, $key) {
        $rings = alarm(3, fn () => throw new OverflowException());
        $setAt = hrtime(true);
        RedisLock::with($redis, $key, 6000, null, function () use ($redis, $key, $rings, $setAt) {
            ensure(thrownBy(fn () => until('it rings', $rings)) instanceof OverflowException, 'its handler ran');
            ensure(hrtime(true) - $setAt > 2.4e9, 'it did not ring early');
            untilRenewed($redis, $key);
        });
        ensure($rings() === 1 && pcntl_alarm(0) === 0, 'it rang once');
    },
    'an earlier alarm is given back' => function ($redis, $key) {
        $rings = alarm(600);
        $handler = pcntl_signal_get_handler(SIGALRM);
        RedisLock::with($redis, $key, 6000, null, function () use ($redis, $key) {
            RedisLock::with($redis, "$key:inner", TTL_MS, null, fn () => 1);
            untilRenewed($redis, $key);
        });
        $left = pcntl_alarm(0);
        ensure($left > 570 && $left < 600 && $rings() === 0, "it has the rest of its time, not $left s");
        ensure(pcntl_signal_get_handler(SIGALRM) === $handler, 'it has its handler');
    },
    'short locks do not put an alarm off' => function ($redis, $key) {
        until('it rings', alarm(3), fn () => RedisLock::with($redis, $key, TTL_MS, null, fn () => 1));
    },
    'short locks do not put the renewal of an outer lock off' => function ($redis, $key) {
        RedisLock::with($redis, $key, 6000, null, function () use ($redis, $key) {
            $end = fn () => $redis->rawCommand('PEXPIRETIME', $key);
            $first = $end();
            $inner = fn () => RedisLock::with($redis, "$key:inner", TTL_MS, null, fn () => 1);
            until('it is renewed', fn () => $end() > $first, $inner);
        });
    },
    'an alarm that is set anew for each lock does not ring' => function ($redis, $key) {
        $rings = alarm(4);
        $end = hrtime(true) + 5e9;
        until('the time is over', fn () => hrtime(true) > $end, function () use ($redis, $key) {
            pcntl_alarm(4);
            RedisLock::with($redis, $key, TTL_MS, null, fn () => 1);
        });
        ensure(pcntl_alarm(0) > 0 && $rings() === 0, 'it has not rung');
    },
    'a handler can set its next alarm' => function ($redis, $key) {
        $rings = alarm(1, fn () => pcntl_alarm(1));
        RedisLock::with($redis, $key, TTL_MS, null, fn () => until('it rings twice', fn () => $rings() >= 2));
        until('it rings after the release', fn () => $rings() >= 4);
    },
    'an alarm without a handler ends the process' => function ($redis, $key) {
        if (($child = pcntl_fork()) === 0) {
            pcntl_alarm(2);
            RedisLock::with(connect(), $key, TTL_MS, null, fn () => until('it ends', fn () => false));
        }
        pcntl_waitpid($child, $status);
        $redis->del($key);
        ensure(pcntl_wexitstatus($status) === 128 + SIGALRM, 'it ended by the alarm');
    },
    'no alarm is left behind' => function ($redis, $key) {
        RedisLock::with($redis, $key, TTL_MS, null, fn () => 1);
        ensure(pcntl_alarm(0) === 0 && pcntl_signal_get_handler(SIGALRM) === SIG_DFL, 'all is as before');
    },
    'a check resumes the watchdog, in the same database' => function ($redis, $key) {
        $beside = connect();
        $redis->select(3);
        $beside->select(3);
        RedisLock::with($redis, $key, 6000, null, function ($lock) use ($redis, $beside, $key) {
            $beside->rawCommand('CLIENT', 'KILL', 'ID', $redis->rawCommand('CLIENT', 'ID'));
            $lock->check();
            untilRenewed($beside, $key);
        }, watchdog: true);
    },
    'a release that fails ends the watchdog' => function ($redis, $key) {
        $beside = connect();
        $beside->rawCommand('ACL', 'SETUSER', $key, 'on', '>secret', '~*', '+@all', '-lock.release');
        $redis->auth([$key, 'secret']);
        $redis->select(3);
        $beside->select(3);
        $error = thrownBy(fn () => RedisLock::with($redis, $key, 3000, null, fn () => 1, true));
        ensure($error instanceof RedisException, 'the failure is reported');
        until('the lock expires', fn () => $beside->exists($key) === 0);
        ensure(str_contains($redis->rawCommand('CLIENT', 'INFO'), ' db=3 '), 'the database is kept');
        $beside->rawCommand('ACL', 'DELUSER', $key);
    },
    'work that fails in a transaction leaves no watchdog' => function ($redis, $key) {
        $work = fn () => $redis->multi() && throw new OverflowException();
        $error = thrownBy(fn () => RedisLock::with($redis, $key, TTL_MS, null, $work, true));
        ensure($error instanceof OverflowException && connect()->exists($key) === 0, 'it is released');
    },
    'a web server refuses a connection that an earlier request left' => function () {
        $server = start(['-S', '127.0.0.1:0', __FILE__], $pipes);
        try {
            preg_match('~http://[\d.:]+~', fgets($pipes[1]), $url);
            $answers = array_map(fn ($flag) => file_get_contents("$url[0]/?persistent=$flag"), [1, 1, 0]);
        } finally {
            proc_terminate($server);
        }
        ensure($answers === ['InvalidArgumentException', 'InvalidArgumentException', 'null'], join(' ', $answers));
    },
];

$cases = getenv('REDIS_CLUSTER') ? $anywhere : $anywhere + $onOneServer;
if (isset($argv[1])) {
    $cases[$argv[1]](connect(), 'php:' . md5($argv[1]));
    exit;
}
$runs = [];
foreach (array_keys($cases) as $name) {
    $runs[$name] = [start([__FILE__, $name], $pipes), $pipes[1]];
    // Processes that all start at once would starve the short leases of the tests beside this one.
    usleep(150_000);
}
$hasFailed = false;
foreach ($runs as $name => [$process, $pipe]) {
    $output = stream_get_contents($pipe);
    if (proc_close($process) !== 0 || $output !== '') {
        echo "FAILED: $name\n$output\n";
        $hasFailed = true;
    }
}
exit((int) $hasFailed);
