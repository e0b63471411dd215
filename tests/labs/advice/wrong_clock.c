/* A preloaded library that adds OFFSET_S to the time of day, which time namespaces cannot shift.
 * libfaketime would also shift the deadlines of monotonic timers. */
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += OFFSET_S;
    return result;
}
