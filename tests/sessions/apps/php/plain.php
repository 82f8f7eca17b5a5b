<?php
// PHP's own sessions. php.ini beside this file has their settings.

// Some failures of a store are only warnings.
set_error_handler(fn ($level, $message) => throw new ErrorException($message, 0, $level));
session_start();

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
}
session_write_close();
echo $answer;
