<?php

declare(strict_types=1);

/** The lock was not granted in time. It may be free, if the server is in its quiet time. */
class LockBusy extends RuntimeException
{
}

/** The lock was no longer held, so what was done under it may have met work of others. */
class LockLost extends RuntimeException
{
}

/**
 * A lock that is held. `with` takes it, calls a function with it, renews it meanwhile, and releases it.
 *
 *     RedisLock::with($redis, 'lock:order:17', 30000, 5000, function (RedisLock $lock) use ($order) {
 *         ship($order, $lock->token);
 *     });
 *
 * An alarm interrupts the work each second to renew what is due, so the lease has at least three seconds,
 * and `sleep` can return early. PHP handles the alarm only between calls, and web servers have no `pcntl`.
 * PHP 8.2 also drops a pending alarm when a call throws, which ends the renewals. So pass `watchdog: true`
 * for one call that may outlast the lease, in a web server, and on PHP 8.2 if the work catches exceptions.
 *
 * The read timeout of the connection must be longer than the wait.
 */
final class RedisLock
{
    /** @var array<int, self> The locks that the alarm renews. */
    private static array $held = [];

    private int $renewedAt;

    private function __construct(
        private Redis|RedisCluster $redis,
        private string $name,
        private string $owner,
        private int $ttlMs,
        private bool $watchdog,
        public readonly int $token,
    ) {
        $this->renewedAt = hrtime(true);
    }

    /**
     * With a `$waitMs` of 0 the lock is waited for as long as it takes, with null not at all.
     *
     * With `$watchdog` the server renews the lease instead of the alarm, for as long as the connection
     * is open. So a dropped connection ends the renewals until the next `check`, and a child process
     * that inherits the socket prolongs them.
     *
     * @template T
     * @param callable(RedisLock): T $work
     * @return T
     */
    public static function with(
        Redis|RedisCluster $redis,
        string $name,
        int $ttlMs,
        ?int $waitMs,
        callable $work,
        bool $watchdog = false,
    ): mixed {
        if ($watchdog && self::isPersistent($redis, $name)) {
            throw new InvalidArgumentException(
                'watchdog needs a connection that is not persistent: the lock would outlive the request',
            );
        }
        $lock = self::acquire($redis, $name, $ttlMs, $waitMs, $watchdog);
        try {
            $lock->startRenewing();
            $result = $work($lock);
        } finally {
            unset(self::$held[spl_object_id($lock)]);
            try {
                $answer = $lock->release();
            } catch (RedisException | RedisClusterException $error) {
                $answer = $error;
            } finally {
                if (self::$held === []) {
                    RedisLockAlarm::stop();
                }
            }
        }
        // Not reached after an error of the work, which says more than that the lock was lost.
        $lock->checkAnswer($answer);
        return $result;
    }

    /** Throws LockLost unless the lock is held. Do this before a step that has no fence. */
    public function check(): void
    {
        try {
            $answer = $this->renew();
        } catch (RedisException | RedisClusterException $error) {
            $answer = $error;
        }
        $this->checkAnswer($answer);
    }

    private static function acquire(
        Redis|RedisCluster $redis,
        string $name,
        int $ttlMs,
        ?int $waitMs,
        bool $watchdog,
    ): self {
        $owner = bin2hex(random_bytes(16));
        // The request's id makes it harmless that a command is sent again after the connection
        // broke: the second one gets the answer of the first, instead of waiting for itself.
        $words = [$owner, $ttlMs, 'REQID', bin2hex(random_bytes(16))];
        if ($waitMs !== null) {
            array_push($words, 'BLOCK', $waitMs);
        }
        $token = self::send($redis, 'LOCK.ACQUIRE', $name, ...$words);
        // For nil, Redis answers false and RedisCluster null.
        if ($token === false || $token === null) {
            throw new LockBusy("$name was not granted in time");
        }
        return new self($redis, $name, $owner, $ttlMs, $watchdog, $token);
    }

    private function startRenewing(): void
    {
        if ($this->watchdog) {
            // Not part of LOCK.ACQUIRE: the server must renew only a lock that `with` is sure to release.
            $this->check();
        } elseif (extension_loaded('pcntl')) {
            self::$held[spl_object_id($this)] = $this;
            RedisLockAlarm::start(self::renewHeld(...));
        }
    }

    /** Renews each lock of which a third of the lease is over. */
    private static function renewHeld(): void
    {
        foreach (self::$held as $lock) {
            // In a transaction or a pipeline the answer would come later, among those of the work.
            if ($lock->ageMs() >= $lock->ttlMs / 3 && $lock->redis->getMode() === Redis::ATOMIC) {
                try {
                    $lock->renew();
                } catch (RedisException | RedisClusterException) {
                    // The next alarm tries again.
                }
            }
        }
    }

    private function ageMs(): float
    {
        return (hrtime(true) - $this->renewedAt) / 1e6;
    }

    private function renew(): mixed
    {
        $sentAt = hrtime(true);
        $words = [$this->owner, $this->ttlMs, 'TOKEN', $this->token, ...($this->watchdog ? ['WATCHDOG'] : [])];
        $answer = self::send($this->redis, 'LOCK.RENEW', $this->name, ...$words);
        $this->renewedAt = $sentAt;
        return $answer;
    }

    private function release(): mixed
    {
        // Work that failed may have left a transaction open, in which the release would never run.
        if ($this->watchdog && $this->redis->getMode() !== Redis::ATOMIC) {
            $this->redis->discard();
        }
        try {
            return self::send($this->redis, 'LOCK.RELEASE', $this->name, $this->owner, 'TOKEN', $this->token);
        } catch (RedisException | RedisClusterException $error) {
            if ($this->watchdog) {
                // Ends the renewals. After `close`, phpredis 5 would reconnect to database 0.
                $this->redis->rawCommand(...($this->redis instanceof RedisCluster ? [$this->name, 'QUIT'] : ['QUIT']));
            }
            throw $error;
        }
    }

    /** `$answer` is the reply to a renewal or a release, or the error that came instead. */
    private function checkAnswer(mixed $answer): void
    {
        if ($answer instanceof Exception) {
            // The lease began a little before the reply that granted it came.
            throw $this->ageMs() < 0.9 * $this->ttlMs
                ? $answer
                : new LockLost("no renewal of $this->name was confirmed in time", 0, $answer);
        }
        match ($answer) {
            1 => null,
            0 => throw new LockLost("somebody else holds $this->name"),
            -1 => throw new LockLost("the lease of $this->name is over"),
        };
    }

    /**
     * phpredis does not tell: `getPersistentID` is null after a `pconnect` without an id. But PHP lists its
     * streams that are not persistent, and reading a reply advances the position of the connection's stream.
     */
    private static function isPersistent(Redis|RedisCluster $redis, string $name): bool
    {
        $positions = fn () => array_map(ftell(...), get_resources('stream'));
        $before = $positions();
        self::send($redis, 'PING', $name);
        return $positions() === $before;
    }

    private static function send(
        Redis|RedisCluster $redis,
        string $command,
        string $name,
        string|int ...$words,
    ): mixed {
        $key = $redis->_prefix($name);
        $redis->clearLastError();
        $reply = $redis instanceof RedisCluster
            // Its first word says which node to ask, by a key to which phpredis adds the prefix.
            ? $redis->rawCommand($name, $command, $key, ...$words)
            : $redis->rawCommand($command, $key, ...$words);
        // An error beside an integer is that of a renewal which the alarm sent in between.
        $error = is_int($reply) ? null : $redis->getLastError();
        return $error === null ? $reply : throw new RedisException($error);
    }
}

/**
 * Calls a function each second. A process has only one alarm, and a queue worker uses it for its job
 * timeout. So this class borrows the alarm, calls the earlier handler when that is due, and gives the
 * alarm back. Alarms count whole seconds, so the earlier one can move by about a second.
 */
final class RedisLockAlarm
{
    private static ?Closure $eachSecond = null;
    private static ?Closure $ownHandler = null;

    /** The earlier alarm: its handler, the seconds that it had left when first seen, and its deadline. */
    private static mixed $handler = null;
    private static int $seconds = 0;
    private static float $dueAt = INF;
    /** When the alarm that was given back rings, which is `$dueAt` but for the rounding. */
    private static float $ringsAt = INF;

    public static function start(Closure $eachSecond): void
    {
        self::$eachSecond = $eachSecond;
        self::$ownHandler ??= self::tick(...);
        self::isBorrowed() ? self::tick() : self::borrow();
    }

    public static function stop(): void
    {
        if (self::$eachSecond !== null) {
            self::$eachSecond = null;
            self::giveBack();
        }
    }

    private static function tick(): void
    {
        if (self::$eachSecond !== null && self::now() >= self::$dueAt) {
            try {
                self::giveBack();
            } finally {
                // The handler may have set its next alarm, or thrown an exception that the work catches.
                self::borrow();
            }
        }
        if (self::$eachSecond !== null) {
            (self::$eachSecond)();
            pcntl_alarm(1);
        }
    }

    private static function borrow(): void
    {
        $left = pcntl_alarm(0);
        $handler = pcntl_signal_get_handler(SIGALRM);
        // An alarm that was given back keeps its deadline, or the rounding would let a series of short locks
        // put it off for ever. One of a single second cannot be told from a new one.
        $isSame = $left > 0 && $handler === self::$handler && self::$seconds > 1
            && abs($left - max(1, self::$ringsAt - self::now())) < 0.6;
        if (!$isSame) {
            [self::$handler, self::$seconds] = [$handler, $left];
            self::$dueAt = $left > 0 ? self::now() + $left : INF;
        }
        self::$ringsAt = INF;
        pcntl_async_signals(true);
        pcntl_signal(SIGALRM, self::$ownHandler);
        pcntl_alarm(1);
    }

    private static function giveBack(): void
    {
        // The work has installed a handler of its own, which stays.
        if (!self::isBorrowed()) {
            return;
        }
        pcntl_alarm(0);
        pcntl_signal(SIGALRM, self::$handler);
        $left = self::$dueAt - self::now();
        if ($left <= 0) {
            match (self::$handler) {
                SIG_DFL => exit(128 + SIGALRM),
                SIG_IGN => null,
                default => (self::$handler)(SIGALRM, ['signo' => SIGALRM]),
            };
        } elseif ($left < INF) {
            $seconds = max(1, (int) round($left));
            self::$ringsAt = self::now() + $seconds;
            pcntl_alarm($seconds);
        }
    }

    private static function isBorrowed(): bool
    {
        return pcntl_signal_get_handler(SIGALRM) === self::$ownHandler;
    }

    private static function now(): float
    {
        return hrtime(true) / 1e9;
    }
}
