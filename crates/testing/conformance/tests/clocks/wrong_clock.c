/* A machine whose clock is UC_CLOCK_AHEAD_S seconds ahead, and that no time server corrects. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/timex.h>
#include <time.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    static long ahead;
    if (!real) {
        const char *text = getenv("UC_CLOCK_AHEAD_S");
        ahead = text ? atol(text) : 0;
        real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    }
    int result = real(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME)
        time->tv_sec += ahead;
    return result;
}

int adjtimex(struct timex *asked) {
    memset(asked, 0, sizeof *asked);
    asked->maxerror = 16000000;
    return TIME_ERROR;
}
