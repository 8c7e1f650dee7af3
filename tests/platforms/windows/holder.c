/* Acquires the lock `main` through the DLL, and then exits. Usage: holder URL HOW */
#include <quorlock.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <windows.h>

static quorlock_client *client;
static quorlock_lease *lease, *busy;

static void report(void) {
    puts(quorlock_lease_ensure_held(lease) == QUORLOCK_OK ? "held" : "released");
}

static DWORD WINAPI hold_forever(void *acquired) {
    if (quorlock_client_acquire(client, "busy", NULL, &busy) != QUORLOCK_OK) abort();
    SetEvent(acquired);
    Sleep(INFINITE);
    return 0;
}

int main(int argc, char **argv) {
    /* This is older than the client, and must still run under the lock. */
    atexit(report);
    quorlock_client_options options = QUORLOCK_CLIENT_OPTIONS_INIT;
    options.server_timeout_ms = 5000;
    if (argc != 3 || quorlock_client_new((const char *[]){argv[1]}, 1, &options, &client) != QUORLOCK_OK) abort();
    HANDLE acquired = CreateEventA(NULL, TRUE, FALSE, NULL);
    CreateThread(NULL, 0, hold_forever, acquired, 0, NULL);
    WaitForSingleObject(acquired, INFINITE);
    if (quorlock_client_acquire(client, "main", NULL, &lease) != QUORLOCK_OK) abort();
    if (strcmp(argv[2], "exit") == 0) exit(3);
    if (strcmp(argv[2], "ExitProcess") == 0) ExitProcess(3);
    return 0;
}
