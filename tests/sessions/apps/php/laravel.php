<?php
// Laravel in one file: Debian has the framework, but no skeleton of an application.

use Illuminate\Http\Request;

require 'Illuminate/autoload.php';

$app = new Illuminate\Foundation\Application(getcwd());
$app->instance('config', new Illuminate\Config\Repository([
    'session' => [
        'driver' => env('SESSION_DRIVER'), 'connection' => null, 'lifetime' => 30, 'expire_on_close' => false, 'encrypt' => false,
        'lottery' => [2, 100], 'cookie' => 'laravel_session', 'path' => '/', 'domain' => null,
    ],
    'cache' => ['prefix' => 'laravel_cache', 'stores' => ['redis' => ['driver' => 'redis', 'connection' => 'default']]],
    'database' => ['redis' => ['client' => 'phpredis', 'default' => ['url' => env('REDIS_URL')]]],
]));
$app->instance('request', $request = Request::capture());
$app->register(Illuminate\Cache\CacheServiceProvider::class);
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
});
$app['router']->dispatch($request)->send();
