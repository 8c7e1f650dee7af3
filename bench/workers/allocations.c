/* An LD_PRELOAD library that counts quorlock's allocations in the file that ALLOCATIONS names. Needs glibc 2.35. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

void *__libc_malloc(size_t), *__libc_calloc(size_t, size_t), *__libc_realloc(void *, size_t), *__libc_memalign(size_t, size_t);

static _Atomic uint64_t *count;

__attribute__((constructor)) static void begin(void) {
    int file = open(getenv("ALLOCATIONS"), O_RDWR);
    void *mapped = mmap(NULL, sizeof *count, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) abort();
    count = mapped;
    close(file);
}

static void note(void *caller) {
    struct dl_find_object found;
    if (!count || _dl_find_object(caller, &found) != 0) return;
    const char *library = basename(found.dlfo_link_map->l_name);
    /* The Rust worker links quorlock statically. */
    if (*library ? strstr(library, "quorlock") != NULL : strcmp(program_invocation_short_name, "bench-ours") == 0) ++*count;
}

void *malloc(size_t size) {
    note(__builtin_return_address(0));
    return __libc_malloc(size);
}

void *calloc(size_t number, size_t size) {
    note(__builtin_return_address(0));
    return __libc_calloc(number, size);
}

void *realloc(void *old, size_t size) {
    note(__builtin_return_address(0));
    return __libc_realloc(old, size);
}

int posix_memalign(void **made, size_t alignment, size_t size) {
    note(__builtin_return_address(0));
    *made = __libc_memalign(alignment, size);
    return *made ? 0 : ENOMEM;
}
