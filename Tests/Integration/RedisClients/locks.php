<?php
// Laravel's cache and locks, and Symfony's locks, over phpredis and predis. The port is the first argument.
require '/usr/share/php/Illuminate/Cache/autoload.php';
require '/usr/share/php/Symfony/Component/Lock/autoload.php';
require '/usr/share/php/Symfony/Component/Cache/autoload.php';
require '/usr/share/php/Predis/autoload.php';

use Illuminate\Cache\RedisStore;
use Illuminate\Cache\Repository;
use Illuminate\Redis\RedisManager;
use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Cache\Adapter\TagAwareAdapter;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\Store\RedisStore as LockStore;

$port = (int) $argv[1];
$passed = $failed = 0;
function check(string $what, $found, $expected): void
{
    global $passed, $failed;
    if ($found === $expected) {
        $passed++;
        return;
    }
    $failed++;
    echo "$what: ", json_encode($found), ", expected ", json_encode($expected), "\n";
}

foreach (['phpredis' => 'Redis', 'predis' => 'Predis\Client'] as $client => $class) {
    $manager = new RedisManager(null, $client, ['default' => ['host' => '127.0.0.1', 'port' => $port, 'database' => 5]]);
    $store = new RedisStore($manager, 'app');
    $cache = new Repository($store);
    $cache->flush();
    $lock = $store->lock('job', 60);
    check("$client: lock", [$lock->get(), $store->lock('job', 60)->get()], [true, false]);
    // `refresh` of later versions is such a script.
    $refresh = "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end
        if tonumber(ARGV[2]) > 0 then return redis.call('expire', KEYS[1], ARGV[2]) end return redis.call('persist', KEYS[1])";
    $eval = fn (string $owner, int $seconds) => $manager->connection()->eval($refresh, 1, 'app:job', $owner, $seconds);
    check("$client: refresh", [$eval('other', 90), $eval($lock->owner(), 90), $manager->connection()->ttl('app:job')], [0, 1, 90]);
    check("$client: release", [$store->lock('job', 60)->release(), $lock->release(), $store->lock('job', 1)->get()], [false, true, true]);
    check("$client: waits", $store->lock('job', 60)->block(5, fn () => 'done'), 'done');
    check("$client: add", [$cache->add('a', 1, 60), $cache->add('a', 2, 60), $cache->get('a')], [true, false, '1']);
    check("$client: remember", $cache->remember('b', 60, fn () => ['x' => 1]), ['x' => 1]);
    check("$client: increment", [$cache->increment('a'), $cache->many(['a', 'b'])], [2, ['a' => '2', 'b' => ['x' => 1]]]);
    $cache->tags(['people'])->put('ann', 1, 60);
    check("$client: tag", $cache->tags(['people'])->get('ann'), '1');
    $cache->tags(['people'])->flush();
    check("$client: flushed tag", $cache->tags(['people'])->get('ann'), null);

    $connection = RedisAdapter::createConnection("redis://127.0.0.1:$port/6", ['class' => $class]);
    $factory = new LockFactory(new LockStore($connection));
    [$one, $other] = [$factory->createLock('job', 60), $factory->createLock('job', 60)];
    check("$client: Symfony's lock", [$one->acquire(), $other->acquire(), $one->isAcquired()], [true, false, true]);
    $one->refresh(90);
    check("$client: refreshed", $one->getRemainingLifetime() > 80, true);
    $one->release();
    check("$client: released", [$other->acquire(), $one->isAcquired()], [true, false]);
    $other->release();
    [$one, $other] = [$factory->createLock('page', 60), $factory->createLock('page', 60)];
    check("$client: readers", [$one->acquireRead(), $other->acquireRead(), $one->acquire()], [true, true, false]);
    $tags = new TagAwareAdapter(new RedisAdapter($connection, 'tags'));
    $tags->get('ann', fn ($item) => $item->tag('people') ? 1 : 0);
    check("$client: item with a tag", $tags->hasItem('ann'), true);
    check("$client: its tag", [$tags->invalidateTags(['people']), $tags->hasItem('ann')], [true, false]);
}
echo "$passed passed, $failed failed\n";
exit($failed ? 1 : 0);
