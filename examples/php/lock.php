<?php
// Takes a lock through FFI. docs/other-languages.md has the command that generates quorlock.ffi.h.
$q = FFI::cdef(file_get_contents(__DIR__ . '/quorlock.ffi.h'), 'libquorlock.so.0');

function check(int $status): void {
    global $q;
    if ($status === $q->QUORLOCK_OK) return;
    $why = $q->new('quorlock_error');
    $why->size = FFI::sizeof($why);
    $q->quorlock_last_error(null, FFI::addr($why));
    throw new RuntimeException(FFI::string($why->message));
}

// Returns a C string that lives until the end of the request.
function text(string $value): FFI\CData {
    global $q;
    static $buffers = [];
    $buffers[] = $buffer = $q->new('char[' . strlen($value) + 1 . ']');
    FFI::memcpy($buffer, $value, strlen($value));
    return $q->cast('const char *', FFI::addr($buffer));
}

$urls = $q->new('const char *[1]');
$urls[0] = text('redis://localhost');
$settings = $q->new('quorlock_client_options');
check($q->quorlock_client_options_init_language(FFI::addr($settings)));
$settings->language = text('php');
$client = $q->new('quorlock_client *');
check($q->quorlock_client_new($urls, 1, FFI::addr($settings), FFI::addr($client)));
$lease = $q->new('quorlock_lease *');
// This also runs after a fatal error, when neither `finally` nor a destructor runs.
register_shutdown_function(function () use ($q, $client, $lease) {
    $q->quorlock_lease_free($lease); // releases it, if the request has not
    $q->quorlock_client_close($client, 0);
    $q->quorlock_client_free($client);
});

$options = $q->new('quorlock_lock_options');
check($q->quorlock_lock_options_init(FFI::addr($options)));
$options->wait_ms = 5_000;
$options->max_hold_ms = 60_000;
check($q->quorlock_client_acquire($client, 'invoice/42', FFI::addr($options), FFI::addr($lease)));
echo 'fencing token ', $q->quorlock_lease_fence($lease), "\n";
// … while ($q->quorlock_lease_held($lease)) …
check($q->quorlock_lease_release($lease));
