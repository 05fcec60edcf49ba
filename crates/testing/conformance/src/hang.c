/* Blocks a process's calls on the files below one directory, as a dying disk does.
 *
 * Loaded into the process by LD_PRELOAD. A filter of the kernel (seccomp) traps every system call on files, including
 * those that Rust libraries make by an inlined instruction, which no symbol can intercept. The handler of
 * the trap makes the call in the process's place, and first waits while the directory hangs. Only a read that asks not to
 * wait for a device is answered: it would have to wait.
 *
 * UC_HANG: a file of 4 KiB. Its first byte is 1 while calls hang; behind it stands the absolute path of the directory,
 * which ends with a zero. The test sets the first byte last, and clears it first.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <ucontext.h>

#define PATH_LEN 4095

static volatile const char *control;

/* The one instruction that the filter lets through. */
long uc_raw(long nr, long a, long b, long c, long d, long e, long f);
extern char uc_raw_end[];
__asm__(".text\n"
        ".globl uc_raw\n"
        ".hidden uc_raw_end\n"
        ".globl uc_raw_end\n"
        ".type uc_raw, @function\n"
        "uc_raw:\n"
        "mov %rdi, %rax\n"
        "mov %rsi, %rdi\n"
        "mov %rdx, %rsi\n"
        "mov %rcx, %rdx\n"
        "mov %r8, %r10\n"
        "mov %r9, %r8\n"
        "mov 8(%rsp), %r9\n"
        "syscall\n"
        "uc_raw_end:\n"
        "ret\n");

static int is_below(const char *path) {
    const char *root = (const char *)control + 1;
    size_t len = strnlen(root, PATH_LEN);
    return len > 0 && strncmp(path, root, len) == 0 && (path[len] == '/' || path[len] == 0);
}

/* Whether an open file or directory is below the one that hangs. */
static int fd_hangs(long fd) {
    char link[40] = "/proc/self/fd/", path[PATH_LEN + 1], digits[20];
    int n = 0, at = 14;
    if (fd < 0) return 0;
    do digits[n++] = (char)('0' + fd % 10);
    while ((fd /= 10) > 0);
    while (n > 0) link[at++] = digits[--n];
    link[at] = 0;
    long len = uc_raw(SYS_readlinkat, AT_FDCWD, (long)link, (long)path, PATH_LEN, 0, 0);
    if (len <= 0) return 0;
    path[len] = 0;
    return is_below(path);
}

/* The working directory is outside of it. */
static int path_hangs(long dir, const char *path) {
    return path && path[0] == '/' ? is_below(path) : fd_hangs(dir);
}

static int hangs(long nr, const long *a) {
    switch (nr) {
    case SYS_open: case SYS_creat: case SYS_stat: case SYS_lstat: case SYS_statfs: case SYS_rename: case SYS_unlink:
    case SYS_mkdir: case SYS_rmdir: case SYS_truncate:
        return path_hangs(-1, (const char *)a[0]);
    case SYS_openat: case SYS_newfstatat: case SYS_statx: case SYS_renameat: case SYS_renameat2: case SYS_unlinkat:
    case SYS_mkdirat:
        return path_hangs((int)a[0], (const char *)a[1]);
    }
    /* The rest names a file by its first argument. */
    return fd_hangs((int)a[0]);
}

static void on_trap(int signal, siginfo_t *info, void *context) {
    (void)signal;
    greg_t *regs = ((ucontext_t *)context)->uc_mcontext.gregs;
    long nr = info->si_syscall, a[6] = {regs[REG_RDI], regs[REG_RSI], regs[REG_RDX],
                                        regs[REG_R10], regs[REG_R8],  regs[REG_R9]};
    struct timespec pause = {0, 5 * 1000 * 1000};
    while (control[0] && hangs(nr, a)) {
        if (nr == SYS_preadv2 && (a[5] & 8 /* RWF_NOWAIT */)) {
            regs[REG_RAX] = -EAGAIN;
            return;
        }
        uc_raw(SYS_nanosleep, (long)&pause, 0, 0, 0, 0, 0);
    }
    regs[REG_RAX] = uc_raw(nr, a[0], a[1], a[2], a[3], a[4], a[5]);
}

static const int trapped[] = {
    SYS_open, SYS_creat, SYS_openat, SYS_stat, SYS_lstat, SYS_fstat, SYS_newfstatat, SYS_statx, SYS_statfs, SYS_fstatfs,
    SYS_rename, SYS_renameat, SYS_renameat2, SYS_unlink, SYS_unlinkat, SYS_mkdir, SYS_mkdirat, SYS_rmdir, SYS_truncate,
    SYS_getdents64, SYS_read, SYS_pread64, SYS_readv, SYS_preadv, SYS_preadv2, SYS_write, SYS_pwrite64, SYS_writev,
    SYS_pwritev, SYS_pwritev2, SYS_ftruncate, SYS_fallocate, SYS_fsync, SYS_fdatasync, SYS_syncfs, SYS_sync_file_range,
    SYS_copy_file_range,
};
#define TRAPPED (sizeof trapped / sizeof trapped[0])

static int install_filter(void) {
    struct sock_filter code[TRAPPED + 10];
    unsigned n = 0;
    uint64_t pass = (uint64_t)(uintptr_t)uc_raw_end;
#define LOAD(at) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, at)
    code[n++] = (struct sock_filter)LOAD(offsetof(struct seccomp_data, instruction_pointer));
    code[n++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, (uint32_t)pass, 0, 3);
    code[n++] = (struct sock_filter)LOAD(offsetof(struct seccomp_data, instruction_pointer) + 4);
    code[n++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, (uint32_t)(pass >> 32), 0, 1);
    code[n++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    code[n++] = (struct sock_filter)LOAD(offsetof(struct seccomp_data, nr));
    for (unsigned i = 0; i < TRAPPED; i++)
        code[n++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, (uint32_t)trapped[i],
                                                 (uint8_t)(TRAPPED - i), 0);
    code[n++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    code[n++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRAP);
    struct sock_fprog program = {(unsigned short)n, code};
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program);
}

__attribute__((constructor)) static void begin(void) {
    const char *path = getenv("UC_HANG");
    if (!path) return;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    void *page = fd < 0 ? MAP_FAILED : mmap(NULL, PATH_LEN + 1, PROT_READ, MAP_SHARED, fd, 0);
    struct sigaction action = {0};
    action.sa_sigaction = on_trap;
    /* Others may come meanwhile, that of the end among them. */
    action.sa_flags = SA_SIGINFO;
    if (page == MAP_FAILED || sigaction(SIGSYS, &action, NULL)) abort();
    control = page;
    if (install_filter()) abort();
}
