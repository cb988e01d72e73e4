# frozen_string_literal: true

# The Ruby holder of ../bad_days.py. usage: holder.rb TTL WORK

require_relative '../../../examples/redis-rb/redis_lock'

$stdout.sync = true
redis = Redis.new(host: '127.0.0.1', port: ENV.fetch('REDIS_PORT').to_i)
begin
  RedisLock.with(redis, 'order:17', ttl_ms: ARGV[0].to_i) do |lock|
    puts 'working'
    redis.blpop('finish', timeout: 0) if ARGV[1] == 'call'
    sleep 0.1 until File.exist?('finish')
    lock.check
    puts 'checked'
  end
rescue RedisLock::Lost
  exit 76
end
