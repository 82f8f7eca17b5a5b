<?php
// PHP's own sessions. install.py adds the recipe to PHP's php.ini for production, and writes sessions.php.

require __DIR__ . '/sessions.php';

function other_server(): Redis
{
    $url = parse_url(getenv('REDIS_URL'));
    $redis = new Redis();
    $redis->connect($url['host'], $url['port']);
    $redis->select((int) substr($url['path'], 1));
    return $redis;
}

start_session();

$path = parse_url($_SERVER['REQUEST_URI'], PHP_URL_PATH);
$answer = '';
if ($path === '/form') {
    $_SESSION['note'] = 'none';
} elseif ($path === '/login') {
    session_regenerate_id(true);
    $_SESSION['user'] = $_GET['user'];
} elseif (!isset($_SESSION['user'])) {
    http_response_code(401);
} elseif ($path === '/me') {
    $answer = "{$_SESSION['user']} {$_SESSION['note']}";
} elseif ($path === '/note') {
    $_SESSION['note'] = $_GET['text'];
} elseif ($path === '/logout') {
    session_destroy();
} elseif ($path === '/work') {
    other_server()->set('price', 5);
    other_server()->rPush('jobs', 'mail');
} elseif ($path === '/clear') {
    other_server()->flushDb();
} elseif ($path === '/oversized') {
    $_SESSION['note'] = str_repeat('x', 1_500_000);
}
session_write_close();
echo $answer;
