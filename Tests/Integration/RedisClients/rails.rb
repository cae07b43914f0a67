# The cache of Rails (ActiveSupport) over redis-rb. The port is the first argument.
require "active_support"
require "active_support/cache"
require "active_support/cache/redis_cache_store"
require "active_support/notifications"

$passed = $failed = 0
def check(what, found, expected)
  return $passed += 1 if found == expected
  $failed += 1
  puts "#{what}: #{found.inspect}, expected #{expected.inspect}"
end

[nil, "app"].each do |namespace|
  errors = []
  cache = ActiveSupport::Cache::RedisCacheStore.new(
    url: "redis://127.0.0.1:#{ARGV[0]}/5", namespace: namespace, error_handler: ->(method:, returning:, exception:) { errors << exception })
  cache.clear
  check "write", !!cache.write("k", { "a" => [1, 2] }, expires_in: 60), true
  check "read", cache.read("k"), { "a" => [1, 2] }
  check "read of none", cache.read("none"), nil
  check "unless_exist", cache.write("k", 1, unless_exist: true), false
  check "exist?", [cache.exist?("k"), cache.exist?("none")], [true, false]
  check "fetch", [cache.fetch("f") { 1 }, cache.fetch("f") { 2 }], [1, 1]
  cache.write_multi({ "x" => 1, "y" => 2 }, expires_in: 60)
  check "read_multi", cache.read_multi("x", "y", "none"), { "x" => 1, "y" => 2 }
  check "fetch_multi", cache.fetch_multi("x", "z") { |name| name * 2 }, { "x" => 1, "z" => "zz" }
  check "increment", [cache.increment("n", 2, expires_in: 60), cache.increment("n"), cache.decrement("n", 3)], [2, 3, 0]
  check "delete", [cache.delete("k"), cache.delete("k")], [1, 0]
  check "delete_multi", cache.delete_multi(%w[x y none]), 2
  cache.write("views/1", 1)
  cache.write("other", 1)
  cache.delete_matched("views/*")
  check "delete_matched", [cache.exist?("views/1"), cache.exist?("other")], [false, true]
  large = "v" * 300_000
  cache.write("large", large, compress: false)
  check "large", cache.read("large") == large, true
  cache.clear
  check "clear", cache.exist?("other"), false
  check "errors", errors, []
end
puts "#{$passed} passed, #{$failed} failed"
exit($failed == 0)
