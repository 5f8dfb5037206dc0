// An LD_PRELOAD library for Redis that steps its clock, as NTP does after a boot: it is 10 s behind until the data is loaded.
#define _GNU_SOURCE
#include <sys/epoll.h>
#include <sys/time.h>
#include <time.h>

static int behind_s = 10;

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    (void)zone;
    struct timespec real;
    int result = clock_gettime(CLOCK_REALTIME, &real);
    *now = (struct timeval){real.tv_sec - behind_s, real.tv_nsec / 1000};
    return result;
}

time_t time(time_t *copy) {
    struct timeval now;
    gettimeofday(&now, NULL);
    if (copy) *copy = now.tv_sec;
    return now.tv_sec;
}

int epoll_wait(int set, struct epoll_event *events, int count, int timeout) {
    behind_s = 0;
    return epoll_pwait(set, events, count, timeout, NULL);
}
