// An LD_PRELOAD library that records how much of each file has been synced, so that a test can discard the rest, as a power cut does.
//
// The size is in synced/<inode>.size, under the working directory. A hard link beside it keeps the inode from being reused.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_and_record(long call, int fd) {
    struct stat before;
    int is_file = fstat(fd, &before) == 0 && S_ISREG(before.st_mode);
    int result = syscall(call, fd);
    if (result != 0 || !is_file) return result;

    char self[64], pin[64], record[64];
    snprintf(self, sizeof self, "/proc/self/fd/%d", fd);
    snprintf(pin, sizeof pin, "synced/%ju", (uintmax_t)before.st_ino);
    snprintf(record, sizeof record, "synced/%ju.size", (uintmax_t)before.st_ino);
    mkdir("synced", 0755);
    linkat(AT_FDCWD, self, AT_FDCWD, pin, AT_SYMLINK_FOLLOW);
    int out = open(record, O_WRONLY | O_CREAT, 0644);
    dprintf(out, "%020jd", (intmax_t)before.st_size);
    close(out);
    return 0;
}

int fsync(int fd) { return sync_and_record(SYS_fsync, fd); }

int fdatasync(int fd) { return sync_and_record(SYS_fdatasync, fd); }
