# frozen_string_literal: true

# Shows the lock at work, and fails when it does not do what it says.

require_relative 'redis_lock'

NAME = 'example:redis-rb'
# A connection to a cluster takes seconds to open on a busy machine, and that counts against the lease.
TTL_MS = 9000
PATIENCE_MS = 20_000

Thread.report_on_exception = false

def connect
  port = ENV.fetch('REDIS_PORT', '6379')
  # A reply that is waited for in the server comes as late as PATIENCE_MS.
  options = { timeout: 2 * PATIENCE_MS / 1000 }
  return Redis.new(cluster: ["redis://127.0.0.1:#{port}"], **options) if ENV['REDIS_CLUSTER']

  Redis.new(host: '127.0.0.1', port: port.to_i, **options)
end

def wait_until(what)
  deadline = Process.clock_gettime(Process::CLOCK_MONOTONIC) + PATIENCE_MS / 1000
  until yield
    raise "it did not happen: #{what}" if Process.clock_gettime(Process::CLOCK_MONOTONIC) > deadline

    sleep 0.01
  end
end

# Makes sure that the block ends with an exception of this kind, which says this.
def expect(kind, words)
  yield
rescue kind => e
  raise "#{e.message} instead of #{words}" unless e.message.include?(words)
else
  raise "no #{kind}"
end

redis = connect
beside = connect
waiter = nil

first = RedisLock.with(redis, NAME, ttl_ms: TTL_MS, wait_ms: PATIENCE_MS) do |lock|
  left = 0
  wait_until('the lease is renewed') do
    before = left
    left = beside.pttl(NAME)
    before.positive? && left > before
  end
  lock.check
  expect(RedisLock::Busy, 'not granted') { RedisLock.with(beside, NAME, ttl_ms: TTL_MS) { raise 'in' } }
  expect(RedisLock::Busy, 'not granted') do
    RedisLock.with(beside, NAME, ttl_ms: TTL_MS, wait_ms: 1) { raise 'in' }
  end
  waiter = Thread.new do
    RedisLock.with(connect, NAME, ttl_ms: TTL_MS, wait_ms: PATIENCE_MS, &:token)
  end
  wait_until('somebody waits') { beside.call('LOCK.QUEUE', NAME).size == 1 }
  lock.token
end
raise 'the second token is not higher' unless first.positive? && waiter.value > first

expect(RedisLock::Lost, 'is over') do
  RedisLock.with(redis, NAME, ttl_ms: TTL_MS) do |lock|
    beside.del(NAME)
    expect(RedisLock::Lost, 'is over') { lock.check }
  end
end

expect(RedisLock::Lost, 'somebody else') do
  RedisLock.with(redis, NAME, ttl_ms: TTL_MS) do |lock|
    beside.del(NAME)
    beside.call('LOCK.ACQUIRE', NAME, 'another', 30_000)
    expect(RedisLock::Lost, 'somebody else') { lock.check }
  end
end
beside.del(NAME)
