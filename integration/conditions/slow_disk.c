/* Preload this library to give a process a slow, hung or failing disk.
 *
 * SLOW_DISK names a control file, which is read at each call. A number is the time that every fsync takes, in
 * milliseconds. "hung" blocks every write to a file until the text changes. "read-only" fails every write and fsync,
 * as a file system does after an error, and "eio" fails only fsync. Standard output and error are exempt. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { HUNG = -1, READ_ONLY = -2, SYNC_FAILS = -3 };

static int setting(void) {
    char text[16] = "";
    const char *path = getenv("SLOW_DISK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) return 0;
    ssize_t length = read(file, text, sizeof text - 1);
    close(file);
    return length <= 0 ? 0 : text[0] == 'h' ? HUNG : text[0] == 'r' ? READ_ONLY : text[0] == 'e' ? SYNC_FAILS : atoi(text);
}

/* Returns the error with which the call fails, or 0. */
static int wait_for_disk(int file, int is_sync) {
    int saved = errno, ms = 0;
    struct stat status;
    if (is_sync || (file > 2 && fstat(file, &status) == 0 && S_ISREG(status.st_mode))) {
        while ((ms = setting()) == HUNG) usleep(20000);
        for (int left = ms; is_sync && left > 0; left -= 50) usleep(1000 * (left < 50 ? left : 50));
    }
    errno = saved;
    return ms == READ_ONLY ? EROFS : ms == SYNC_FAILS && is_sync ? EIO : 0;
}

#define WRAP(type, name, is_sync, parameters, arguments) \
    type name parameters {                               \
        static type(*next) parameters;                   \
        if (!next) next = dlsym(RTLD_NEXT, #name);       \
        int error = wait_for_disk(file, is_sync);        \
        if (error) errno = error;                        \
        return error ? -1 : next arguments;              \
    }

WRAP(int, fsync, 1, (int file), (file))
WRAP(int, fdatasync, 1, (int file), (file))
WRAP(ssize_t, write, 0, (int file, const void *bytes, size_t count), (file, bytes, count))
WRAP(ssize_t, pwrite, 0, (int file, const void *bytes, size_t count, off_t at), (file, bytes, count, at))
WRAP(ssize_t, pwrite64, 0, (int file, const void *bytes, size_t count, off64_t at), (file, bytes, count, at))
