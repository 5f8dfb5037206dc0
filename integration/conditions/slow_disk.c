/* Preload this library to give a process a slow or hung disk.
 *
 * SLOW_DISK names a control file, which is read at each call. A number is the time that every fsync takes, in
 * milliseconds. "hung" blocks every write to a file until the text changes. Standard output and error are exempt. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

enum { HUNG = -1 };

static int setting(void) {
    char text[16] = "";
    const char *path = getenv("SLOW_DISK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) return 0;
    ssize_t length = read(file, text, sizeof text - 1);
    close(file);
    return length <= 0 ? 0 : text[0] == 'h' ? HUNG : atoi(text);
}

static void wait_for_disk(int file, int is_sync) {
    int saved = errno, ms;
    struct stat status;
    if (is_sync || (file > 2 && fstat(file, &status) == 0 && S_ISREG(status.st_mode))) {
        while ((ms = setting()) == HUNG) usleep(20000);
        for (; is_sync && ms > 0; ms -= 50) usleep(1000 * (ms < 50 ? ms : 50));
    }
    errno = saved;
}

#define WRAP(type, name, is_sync, parameters, arguments) \
    type name parameters {                               \
        static type(*next) parameters;                   \
        if (!next) next = dlsym(RTLD_NEXT, #name);       \
        wait_for_disk(file, is_sync);                    \
        return next arguments;                           \
    }

WRAP(int, fsync, 1, (int file), (file))
WRAP(int, fdatasync, 1, (int file), (file))
WRAP(ssize_t, write, 0, (int file, const void *bytes, size_t count), (file, bytes, count))
WRAP(ssize_t, pwrite, 0, (int file, const void *bytes, size_t count, off_t at), (file, bytes, count, at))
WRAP(ssize_t, pwrite64, 0, (int file, const void *bytes, size_t count, off64_t at), (file, bytes, count, at))
