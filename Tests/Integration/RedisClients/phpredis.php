<?php
// phpredis and predis as PHP programs use them, and Symfony's cache over both. The port is the first argument.
require '/usr/share/php/Symfony/Component/Cache/autoload.php';
require '/usr/share/php/Predis/autoload.php';

use Symfony\Component\Cache\Adapter\RedisAdapter;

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

$redis = new Redis();
$redis->connect('127.0.0.1', $port);
$redis->select(3);
$redis->flushDB();
check('set', $redis->set('k', "v\0w"), true);
check('get', $redis->get('k'), "v\0w");
check('get of none', $redis->get('none'), false);
check('set if absent', $redis->set('k', 'x', ['nx', 'ex' => 10]), false);
check('setex', $redis->setex('t', 100, 'x'), true);
check('ttl', $redis->ttl('t'), 100);
check('mget', $redis->mget(['k', 'none', 't']), ["v\0w", false, 'x']);
check('mset', $redis->mset(['a' => 1, 'b' => 2]), true);
check('incrBy', $redis->incrBy('a', 4), 5);
check('del', $redis->del('a', 'b', 'none'), 2);
check('exists', $redis->exists('k', 't', 'none'), 2);
check('multi', $redis->multi()->set('m', 1)->expire('m', 60)->get('m')->exec(), [true, true, '1']);
check('pipeline', $redis->pipeline()->get('m')->ttl('m')->exec(), ['1', 60]);
check('hash', [$redis->hMSet('h', ['a' => 'b', 'c' => 'd']), $redis->hMGet('h', ['a', 'x']), $redis->hGetAll('h')],
    [true, ['a' => 'b', 'x' => false], ['a' => 'b', 'c' => 'd']]);
// Laravel's `Cache::add` and its locks.
$add = "return redis.call('exists',KEYS[1])<1 and redis.call('setex',KEYS[1],ARGV[2],ARGV[1])";
check('add', (bool) $redis->eval($add, ['l', 'me', 10], 1), true);
check('add again', (bool) $redis->eval($add, ['l', 'you', 10], 1), false);
$release = "if redis.call(\"get\",KEYS[1]) == ARGV[1] then\n    return redis.call(\"del\",KEYS[1])\nelse\n    return 0\nend";
check('release of others', $redis->eval($release, ['l', 'you'], 1), 0);
check('release', $redis->eval($release, ['l', 'me'], 1), 1);
$found = [];
$cursor = null;
$redis->setOption(Redis::OPT_SCAN, Redis::SCAN_RETRY);
while ($keys = $redis->scan($cursor, 'm*')) {
    $found = array_merge($found, $keys);
}
check('scan', $found, ['m']);

foreach (['phpredis' => 'Redis', 'predis' => 'Predis\Client'] as $client => $class) {
    $connection = RedisAdapter::createConnection("redis://127.0.0.1:$port/4", ['class' => $class]);
    foreach (['', 'app'] as $namespace) {
        $cache = new RedisAdapter($connection, $namespace, 100);
        $cache->clear();
        $calls = 0;
        $load = function ($item) use (&$calls) {
            $item->expiresAfter(60);
            return ['calls' => ++$calls];
        };
        check("$client: get", [$cache->get('page', $load), $cache->get('page', $load)], [['calls' => 1], ['calls' => 1]]);
        check("$client: hasItem", [$cache->hasItem('page'), $cache->hasItem('none')], [true, false]);
        $items = [];
        foreach ($cache->getItems(['page', 'a', 'b']) as $name => $item) {
            $items[$name] = $item->isHit();
            $cache->saveDeferred($item->set($name));
        }
        check("$client: getItems", $items, ['page' => true, 'a' => false, 'b' => false]);
        check("$client: commit", [$cache->commit(), $cache->getItem('b')->get()], [true, 'b']);
        check("$client: deleteItems", [$cache->deleteItems(['a', 'b']), $cache->hasItem('a')], [true, false]);
        check("$client: clear", [$cache->clear(), $cache->hasItem('page')], [true, false]);
    }
}
echo "$passed passed, $failed failed\n";
exit($failed ? 1 : 0);
