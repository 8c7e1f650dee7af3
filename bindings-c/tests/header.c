/* The header alone, twice, among names that a careless one would take. Compiled by old and new standards. */
#include <quorlock.h>
#include <quorlock.h>

enum clash { Ok, Busy, Lost, Error, String, None, Some };

int main(void) {
    quorlock_lock_options lock = QUORLOCK_LOCK_OPTIONS_INIT;
    quorlock_client_options client = QUORLOCK_CLIENT_OPTIONS_INIT;
    quorlock_transaction_options transaction = QUORLOCK_TRANSACTION_OPTIONS_INIT;
    quorlock_schedule_options schedule = QUORLOCK_SCHEDULE_OPTIONS_INIT;
    quorlock_error error = QUORLOCK_ERROR_INIT;
    quorlock_type type = QUORLOCK_TYPE_NIL;
    quorlock_kind kind = QUORLOCK_KIND_SORTED_SET;
    quorlock_lost_fn lost = NULL;
    quorlock_log_fn log = NULL;
    quorlock_ping_fn ping = NULL;
    lock.wait_ms = QUORLOCK_FOREVER;
    return lock.size == 0 || client.size == 0 || transaction.size == 0 || schedule.size == 0 || error.size == 0 || type || kind == 0 || lost || log || ping || QUORLOCK_OK != 0 || (int)Ok != 0;
}
