/* Makes a process see CORES processors. Its threads still share the real ones. */
#define _GNU_SOURCE
#include <sched.h>
#include <unistd.h>

long __sysconf(int name);

long sysconf(int name) {
    if (name == _SC_NPROCESSORS_CONF || name == _SC_NPROCESSORS_ONLN) return CORES;
    return __sysconf(name);
}

int sched_getaffinity(pid_t process, size_t bytes, cpu_set_t *cores) {
    CPU_ZERO_S(bytes, cores);
    for (int core = 0; core < CORES; core++) CPU_SET_S(core, bytes, cores);
    return 0;
}
