# frozen_string_literal: true

# The Ruby lock is renewed while the job blocks its own connection, whatever wraps the client.

require 'connection_pool'
require 'delegate'
require 'redis-namespace'
require 'stringio'
require 'timeout'
require_relative '../../examples/redis-rb/redis_lock'

def connect = Redis.new(host: '127.0.0.1', port: ENV.fetch('REDIS_PORT').to_i)

# A wrapper that does not say how to reach its client.
class Opaque
  def initialize(redis) = @redis = redis
  def call(*words) = @redis.call(*words)
  def close = @redis.close
end

# The same, but its copies have connections of their own.
class Copyable < Opaque
  def initialize_copy(_) = @redis = @redis.dup
end

# Wrappers that change the key, so the renewals must not go around them.
module Prefix
  def call(command, key, *words) = super(command, "shop:#{key}", *words)
end

class PrefixedReader < Opaque
  include Prefix
  attr_reader :redis
end

class PrefixedDelegator < SimpleDelegator
  include Prefix
end

def namespace(redis) = Redis::Namespace.new('shop', redis: redis, warning: false)

WRAPPERS = {
  plain: ->(redis) { redis },
  namespace: ->(redis) { namespace(redis) },
  selected: ->(redis) { namespace(redis.tap { redis.select(3) }) },
  nested: ->(redis) { Opaque.new(namespace(ConnectionPool::Wrapper.new(size: 1) { redis })) },
  pool: ->(redis) { ConnectionPool::Wrapper.new(size: 1) { redis } },
  delegator: ->(redis) { SimpleDelegator.new(redis) },
  opaque: ->(redis) { Opaque.new(redis) },
  prefixed_reader: ->(redis) { PrefixedReader.new(redis) },
  prefixed_delegator: ->(redis) { PrefixedDelegator.new(redis) },
  copyable: ->(redis) { Copyable.new(redis) }
}.freeze

jobs = WRAPPERS.map do |name, wrap|
  Thread.new do
    Thread.current.name = name.to_s
    redis = connect
    RedisLock.with(wrap.call(redis), "ruby:#{name}", ttl_ms: 4500) do |lock|
      redis.blpop('ruby:nothing', timeout: 5)
      lock.check
    end
  end
end
jobs.each(&:join)

# With the prefix in its name, the lock excludes old code that locks through the namespace.
shop = namespace(connect)
RedisLock.with(shop, 'shop:ruby:job', ttl_ms: 60_000) do
  raise 'old code got the lock too' if shop.set('ruby:job', 'old', nx: true, px: 1000)
end

# Refused renewals are reported once, and go on.
admin = connect
admin.call('ACL', 'SETUSER', 'ruby', 'on', '>secret', '~*', '+@all', '-lock.renew')
restricted = Redis.new(host: '127.0.0.1', port: ENV.fetch('REDIS_PORT').to_i, username: 'ruby', password: 'secret')
$stderr = output = StringIO.new
begin
  RedisLock.with(restricted, 'ruby:refused', ttl_ms: 6000) do
    Timeout.timeout(30) do
      sleep 0.05 until admin.call('ACL', 'LOG').any? { |entry| entry.include?('ruby') && Hash[*entry]['count'] >= 3 }
    end
  end
ensure
  $stderr = STDERR
  admin.call('ACL', 'DELUSER', 'ruby')
end
raise "expected one warning, got #{output.string.inspect}" unless output.string.scan('NOPERM').one?

# redis-rb#697: each remedy of examples/README.md takes an abandoned wait out of the queue.
def wait_for_lock(redis, wait_ms) = RedisLock.with(redis, 'ruby:busy', ttl_ms: 60_000, wait_ms:) { raise 'granted' }

REMEDIES = {
  own_limit: ->(redis) { wait_for_lock(redis, 500) },
  exception_class: ->(redis) { Timeout.timeout(0.5, Timeout::Error) { wait_for_lock(redis, 0) } },
  close: lambda do |redis|
    Timeout.timeout(0.5) { wait_for_lock(redis, 0) }
  ensure
    redis.close
  end
}.freeze

REMEDIES.each do |name, wait|
  waiter = connect
  RedisLock.with(admin, 'ruby:busy', ttl_ms: 60_000) do
    wait.call(waiter)
  rescue Timeout::Error, RedisLock::Busy
    Timeout.timeout(30, nil, "#{name}: the abandoned wait is still queued") do
      sleep 0.05 until Hash[*admin.call('LOCK.INFO', 'ruby:busy')].fetch('waiters').zero?
    end
  end
  raise "#{name}: the abandoned wait took the lock" if admin.exists?('ruby:busy')
end
