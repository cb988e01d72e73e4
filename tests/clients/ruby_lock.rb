# frozen_string_literal: true

# The Ruby lock is renewed while the job blocks its own connection, whatever wraps the client.

require 'connection_pool'
require 'delegate'
require 'redis-namespace'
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

WRAPPERS = {
  plain: ->(redis) { redis },
  namespace: ->(redis) { Redis::Namespace.new('shop', redis: redis, warning: false) },
  pool: ->(redis) { ConnectionPool::Wrapper.new(size: 1) { redis } },
  delegator: ->(redis) { SimpleDelegator.new(redis) },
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

begin
  RedisLock.with(Opaque.new(connect), 'ruby:opaque', ttl_ms: 60_000) { abort 'a shared socket was accepted' }
rescue ArgumentError
  abort 'the refused lock was not released' if connect.exists?('ruby:opaque')
end
jobs.each(&:join)
