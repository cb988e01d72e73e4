# frozen_string_literal: true

require 'redis'
require 'securerandom'

# A lock that is held. `with` takes it, yields it, renews it while the block runs, and releases it.
#
#   redis = Redis.new(timeout: 10)
#   RedisLock.with(redis, 'lock:order:17', ttl_ms: 3000, wait_ms: 5000) do |lock|
#     ship(order, fence: lock.token)
#   end
#
# A Redis has one connection, which can do nothing else while it waits. So each thread that waits has
# a Redis of its own, and its `timeout` is longer than `wait_ms`. The renewals use a copy of the client,
# so give it `db:` and `password:` instead of calling `select` and `auth`. A wrapper of your own keeps
# its client in an instance variable, or the renewals have to share that client with the job.
# Redis::Namespace does not prefix lock commands, so put its prefix into the name.
class RedisLock
  # The lock was not granted in time. It may be free, if the server is in its quiet time.
  class Busy < StandardError; end

  # The lock was no longer held, so what was done under it may have met work of others.
  class Lost < StandardError; end

  # The pause after a renewal that failed.
  RETRY_S = 0.1

  # The fencing token, higher than that of any holder before.
  attr_reader :token

  # With a `wait_ms` of 0 the lock is waited for as long as it takes, with nil not at all.
  def self.with(redis, name, ttl_ms:, wait_ms: nil)
    lock = new(redis, name, ttl_ms, wait_ms)
    begin
      renewal = lock.send(:renew_in_background)
      result = yield lock
    ensure
      renewal&.kill
      answer = lock.send(:release)
    end
    # Not reached after an error of the work, which says more than that the lock was lost.
    lock.send(:check_answer, answer)
    result
  end

  # Raises Lost unless the lock is held. Do this before a step that has no fence.
  def check
    check_answer(renew(@redis))
  end

  private_class_method :new

  private

  def initialize(redis, name, ttl_ms, wait_ms)
    @redis = redis
    @name = name
    @owner = SecureRandom.uuid
    @ttl_ms = ttl_ms
    # redis-rb sends a command again when the connection breaks. The request's id makes sure that
    # the second one gets the answer of the first, instead of waiting for itself.
    words = ['LOCK.ACQUIRE', name, @owner, ttl_ms, 'REQID', SecureRandom.hex]
    words.push('BLOCK', wait_ms) if wait_ms
    @token = redis.call(*words)
    raise Busy, "#{name} was not granted in time" if @token.nil?
  end

  # Renews the lease every third of it, over a connection of its own, as the work may keep this one
  # busy.
  def renew_in_background
    Thread.new(new_connection(@redis)) do |redis|
      loop do
        sleep @ttl_ms / 3000.0
        break unless renew_until_answered(redis) == 1
      end
    ensure
      redis.close
    end
  end

  def new_connection(client)
    return copy_redis(client) if client.is_a?(Redis)
    # The gem redis-client, which Sidekiq 7 uses
    return client.config.new_client if client.class.method_defined?(:blocking_call)

    copy_wrapper(client)
  end

  # `dup` opens a connection, but forgets a `select`. Only redis-rb 4 keeps track of one.
  def copy_redis(redis)
    redis.dup.tap { |copy| copy._client.db = redis._client.db if copy._client.respond_to?(:db=) }
  end

  # Renewals go through the wrapper too, as it may change the key. Its `dup` shares the clients in it.
  def copy_wrapper(wrapper)
    copy = wrapper.dup
    copy.instance_variables.each do |name|
      inner = copy.instance_variable_get(name)
      next unless inner.equal?(wrapper.instance_variable_get(name))
      next unless inner.respond_to?(:call) && inner.respond_to?(:close)

      copy.instance_variable_set(name, new_connection(inner))
    end
    copy
  end

  # Errors such as LOADING and NOREPLICAS pass, as a lost connection does. Each client has its own classes for them.
  # Others, such as NOPERM, last and cost the lock, so each cause is reported once.
  def renew_until_answered(redis)
    reported = []
    begin
      renew(redis)
    rescue StandardError => e
      warn "cannot renew the lock #{@name.inspect}, retrying: #{e.message}" unless reported.include?(e.message)
      reported |= [e.message]
      sleep RETRY_S
      retry
    end
  end

  def renew(redis)
    redis.call('LOCK.RENEW', @name, @owner, @ttl_ms, 'TOKEN', @token)
  end

  def release
    @redis.call('LOCK.RELEASE', @name, @owner, 'TOKEN', @token)
  end

  def check_answer(answer)
    case answer
    when 1 then nil
    when 0 then raise Lost, "somebody else holds #{@name}"
    when -1 then raise Lost, "the lease of #{@name} is over"
    else raise "no answer that was expected: #{answer}"
    end
  end
end
