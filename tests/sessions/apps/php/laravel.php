<?php
// Laravel in one file: Debian has the framework, but no skeleton of an application. The configuration has the skeleton's
// connections and variables, with Redis as the cache and the queue. install.py writes the recipe to connection.php and .env.

use Illuminate\Http\Request;

require 'Illuminate/autoload.php';

Dotenv\Dotenv::create(Illuminate\Support\Env::getRepository(), __DIR__)->load();
$server = ['url' => env('REDIS_URL'), 'host' => env('REDIS_HOST', '127.0.0.1'), 'password' => env('REDIS_PASSWORD'), 'port' => env('REDIS_PORT', '6379')];

$app = new Illuminate\Foundation\Application(getcwd());
$app->instance('config', new Illuminate\Config\Repository([
    'session' => [
        'driver' => env('SESSION_DRIVER'), 'connection' => env('SESSION_CONNECTION'), 'store' => env('SESSION_STORE'),
        'lifetime' => 30, 'expire_on_close' => false, 'encrypt' => false,
        'lottery' => [2, 100], 'cookie' => 'laravel_session', 'path' => '/', 'domain' => null,
    ],
    'cache' => [
        'default' => 'redis', 'prefix' => 'laravel_cache',
        'stores' => ['redis' => ['driver' => 'redis', 'connection' => 'cache', 'lock_connection' => 'default']],
    ],
    'queue' => ['default' => 'redis', 'connections' => ['redis' => ['driver' => 'redis', 'connection' => 'default', 'queue' => 'default']]],
    'database' => ['redis' => [
        'client' => env('REDIS_CLIENT', 'phpredis'),
        'options' => ['cluster' => 'redis', 'prefix' => env('REDIS_PREFIX', 'laravel_database_')],
        'default' => [...$server, 'database' => env('REDIS_DB', '0')],
        'cache' => [...$server, 'database' => env('REDIS_CACHE_DB', '1')],
        ...require __DIR__ . '/connection.php',
    ]],
]));
$app->instance('request', $request = Request::capture());
$app->register(Illuminate\Cache\CacheServiceProvider::class);
$app->register(Illuminate\Queue\QueueServiceProvider::class);
$app->register(Illuminate\Redis\RedisServiceProvider::class);
$app->register(Illuminate\Session\SessionServiceProvider::class);
$app->boot();

$app['router']->middleware(Illuminate\Session\Middleware\StartSession::class)->group(function ($router) {
    $loggedIn = fn ($handle) => fn (Request $request) => $request->session()->has('user')
        ? $handle($request, $request->session())
        : new Illuminate\Http\Response('', 401);

    $router->get('/form', fn (Request $request) => $request->session()->put('note', 'none'));
    $router->get('/login', function (Request $request) {
        $request->session()->migrate(true);
        $request->session()->put('user', $request->query('user'));
    });
    $router->get('/me', $loggedIn(fn ($request, $session) => "{$session->get('user')} {$session->get('note')}"));
    $router->get('/note', $loggedIn(fn ($request, $session) => $session->put('note', $request->query('text'))));
    $router->get('/logout', $loggedIn(function ($request, $session) {
        $session->invalidate();
    }));
    $router->get('/work', function () {
        app('cache')->put('price', 5, 600);
        app('queue')->push('SendMail');
    });
    $router->get('/clear', fn () => json_encode(app('cache')->flush()));
    $router->get('/count', fn () => json_encode(app('cache')->increment('visits')));
    $router->get('/lock', fn () => json_encode(app('cache')->lock('invoices', 5)->get()));
    $router->get('/put-many', fn () => json_encode(app('cache')->putMany(['tea' => 1, 'milk' => 2], 600)));
    $router->get('/oversized', fn (Request $request) => $request->session()->put('note', str_repeat('x', 1_500_000)));
});
$app['router']->dispatch($request)->send();
