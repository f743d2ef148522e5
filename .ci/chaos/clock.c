// Preloaded into each member, to hold CLOCK_MONOTONIC still during a suspend, as Linux does. CLOCK_BOOTTIME and the
// system's clock run on. The file $CHAOS_SLEPT has the nanoseconds slept. Only calls through the C library are changed.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>

static const int64_t SECOND = 1000000000;
static const volatile int64_t *slept;
static int (*real_clock_gettime)(clockid_t, struct timespec *);
static long (*real_syscall)(long, ...);

__attribute__((constructor)) static void set_up(void) {
    real_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    real_syscall = dlsym(RTLD_NEXT, "syscall");
    slept = mmap(0, sizeof *slept, PROT_READ, MAP_SHARED, open(getenv("CHAOS_SLEPT"), O_RDONLY | O_CLOEXEC), 0);
    if (slept == MAP_FAILED) abort();
    unsetenv("LD_PRELOAD"); // Handlers keep the real clock.
}

static struct timespec shifted(struct timespec time, int64_t nanoseconds) {
    __int128 total = (__int128)time.tv_sec * SECOND + time.tv_nsec + nanoseconds;
    return (struct timespec){total / SECOND, total % SECOND};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int64_t before;
    int result;
    do { // Again, if the suspend came in between.
        before = *slept;
        result = real_clock_gettime(clock, time);
    } while (before != *slept);
    if (result == 0 && clock == CLOCK_MONOTONIC) *time = shifted(*time, -before);
    return result;
}

// Rust's threads wait until a time of CLOCK_MONOTONIC. Unless it is shifted back, each such wait would end at once.
long syscall(long number, long a, long operation, long c, long deadline, long e, long f) {
    struct timespec real;
    if (number == SYS_futex && ((int)operation & ~FUTEX_PRIVATE_FLAG) == FUTEX_WAIT_BITSET && deadline) {
        real = shifted(*(struct timespec *)deadline, *slept);
        deadline = (long)&real;
    }
    return real_syscall(number, a, operation, c, deadline, e, f);
}
