<?php
// Takes, extends and gives back a lock of a library for each line of standard input, and answers yes or no.

$s = json_decode($argv[2]);
[$host, $port] = explode(':', $s->Addresses[0]);
if ($argv[1] === 'laravel') {
    require 'Illuminate/Cache/autoload.php';
    require 'Illuminate/Redis/autoload.php';
    // Laravel keeps its cache and locks in database 1, and sends no name with the password.
    $settings = ['host' => $host, 'port' => $port, 'password' => $s->Password, 'database' => 1];
    $connection = (new Illuminate\Redis\Connectors\PhpRedisConnector())->connect($settings, []);
    $lock = new Illuminate\Cache\PhpRedisLock($connection, $s->Name, $s->Seconds);
    // Its locks cannot be extended.
    $steps = ['take' => fn () => $lock->get(), 'extend' => fn () => $connection->get($s->Name) === $lock->owner(), 'give' => fn () => $lock->release()];
} else {
    require 'Symfony/Component/Lock/autoload.php';
    $client = new Redis();
    $client->connect($host, (int) $port);
    $client->auth([$s->User, $s->Password]);
    $lock = (new Symfony\Component\Lock\LockFactory(new Symfony\Component\Lock\Store\RedisStore($client)))->createLock($s->Name, $s->Seconds, false);
    $steps = ['take' => fn () => $lock->acquire(), 'extend' => fn () => $lock->refresh() === null, 'give' => fn () => $lock->release() === null];
}
while (($line = fgets(STDIN)) !== false) {
    try {
        echo $steps[trim($line)]() ? "yes\n" : "no\n";
    } catch (Throwable $e) {
        echo 'failed: ', json_encode((string) $e), "\n";
    }
}
