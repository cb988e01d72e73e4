#!lua flags=no-writes,allow-stale
-- The figures of INFO lock and INFO quorum for redis_exporter, which runs this with --script and exports
-- each pair as redis_script_values{key="lock_..."}.
-- The flags let it run while writes are paused.
local pairs_found = {}
for _, section in ipairs({'lock', 'quorum'}) do
  for line in string.gmatch(redis.call('INFO', section), '[^\r\n]+') do
    local name, value = string.match(line, '^(' .. section .. '_[^:]*):(%d+)$')
    if name then
      table.insert(pairs_found, name)
      table.insert(pairs_found, value)
    end
  end
end
return pairs_found
