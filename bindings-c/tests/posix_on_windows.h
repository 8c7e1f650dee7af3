/* The few POSIX functions that the conformance runner needs and Windows lacks. testbed.h includes this file. */
#ifndef POSIX_ON_WINDOWS_H
#define POSIX_ON_WINDOWS_H

#include <io.h>
#include <process.h>

/* Starts a program. in[1] is then the pipe to its stdin, and out[0] that from its stdout. */
static inline bool spawn_with_pipes(const char *path, const char *argument, int in[2], int out[2]) {
    if (_pipe(in, 4096, O_BINARY | O_NOINHERIT) != 0 || _pipe(out, 4096, O_BINARY | O_NOINHERIT) != 0) return false;
    int own_in = dup(0), own_out = dup(1);
    dup2(in[0], 0), dup2(out[1], 1);
    intptr_t child = _spawnl(_P_NOWAIT, path, "testbed", argument, (char *)NULL);
    dup2(own_in, 0), dup2(own_out, 1);
    close(own_in), close(own_out), close(in[0]), close(out[1]);
    return child != -1;
}

static inline ssize_t getline(char **line, size_t *size, FILE *file) {
    size_t length = 0;
    do {
        if (*size - length < 2) *line = realloc(*line, *size = *size * 2 + 256);
        if (!fgets(*line + length, (int)(*size - length), file)) return -1;
        length += strlen(*line + length);
    } while ((*line)[length - 1] != '\n');
    return (ssize_t)length;
}

/* A memory stream is a stream to the null device whose buffer never fills up. Each thread can have one open. */
#define MEMORY_STREAM_SIZE (4 << 20)
static _Thread_local struct {
    FILE *file;
    char *buffer, **text, *fixed;
    size_t *length, fixed_size;
} memory_stream;

static inline FILE *open_memstream(char **text, size_t *length) {
    if (memory_stream.file) abort();
    memory_stream.text = text, memory_stream.length = length;
    memory_stream.buffer = calloc(1, MEMORY_STREAM_SIZE + 1);
    memory_stream.file = fopen("NUL", "wb");
    setvbuf(memory_stream.file, memory_stream.buffer, _IOFBF, MEMORY_STREAM_SIZE);
    return memory_stream.file;
}

/* Only for writing. */
static inline FILE *fmemopen(char *fixed, size_t size, const char *mode) {
    (void)mode;
    memory_stream.fixed = fixed, memory_stream.fixed_size = size;
    return open_memstream(NULL, NULL);
}

static inline int close_stream(FILE *file) {
    bool in_memory = file == memory_stream.file;
    int status = fclose(file);
    if (!in_memory) return status;
    if (memory_stream.text) *memory_stream.length = strlen(*memory_stream.text = strdup(memory_stream.buffer));
    else snprintf(memory_stream.fixed, memory_stream.fixed_size, "%s", memory_stream.buffer);
    free(memory_stream.buffer);
    memory_stream.file = NULL;
    return status;
}
#define fclose close_stream

#endif
