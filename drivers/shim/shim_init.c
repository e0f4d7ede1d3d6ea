/* The init process (process 1) of a container. It adopts orphans, lets the kernel reap them,
 * and passes the signals that it receives on to the task. Since the task's program is not
 * process 1, signals have their usual effect on it, and the shim stays its parent and sees its
 * true exit status.
 *
 * The init process is a fork of the shim and shares its memory pages. It starts on the host
 * and joins the container before the task's program runs. It adopts the task's namespaces,
 * root, cgroups, user, AppArmor profile, environment and output, so that /proc/1 looks as
 * programs expect. It has no capabilities and can make no system calls except read and write,
 * so a task gains nothing by tracing it. That is also why the shim, and not this process,
 * sends the signals. */
#define _GNU_SOURCE
#include "shim.h"
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The message from the launcher (init.go). It is followed by the environment, and then by the
 * command that sets the AppArmor profile. */
struct init_order {
	uint32_t pid, uid, gid, env_len, profile_len;
};

static void close_all_but(int one, int other)
{
	for (int fd = 3; fd < 64; fd++) /* the shim has closed all that it inherited */
		if (fd != one && fd != other)
			close(fd);
}

/* Enters the namespaces of a process. Entering its mount namespace also changes the root.
 * The user namespace comes last, because it takes away the right to enter the others. */
static int join(pid_t pid)
{
	static const char *const names[] = {"uts", "ipc", "net", "cgroup", "mnt", "user"};
	enum { count = sizeof names / sizeof names[0] };
	int fds[count];
	struct stat own, theirs;
	int has_users = stat("/proc/self/ns/user", &own) == 0;
	for (size_t i = 0; i < count; i++) {
		char path[64];
		size_t at = put_str(path, 0, sizeof path, "/proc/");
		at = put_num(path, at, sizeof path, (uint64_t)pid);
		at = put_str(path, at, sizeof path, "/ns/");
		put_str(path, at, sizeof path, names[i]);
		fds[i] = open(path, O_RDONLY | O_CLOEXEC);
		if (fds[i] < 0 && errno != ENOENT) /* ENOENT: the kernel lacks this namespace type */
			return -1;
	}
	int *users = &fds[count - 1];
	if (has_users && fstat(*users, &theirs) == 0 && theirs.st_ino == own.st_ino) { /* setns refuses the current one */
		close(*users);
		*users = -1;
	}
	for (size_t i = 0; i < count; i++) {
		if (fds[i] >= 0 && setns(fds[i], 0) < 0)
			return -1;
		close(fds[i]);
	}
	return chdir("/");
}

/* Replaces the standard streams that are not pipes. The task could modify any host file, even
 * /dev/null, through /proc/1/fd. */
static void drop_host_files(void)
{
	struct stat st;
	for (int fd = 0; fd < 3; fd++) {
		if (fstat(fd, &st) == 0 && S_ISFIFO(st.st_mode))
			continue;
		close(fd);
		open("/dev/null", O_RDWR); /* takes the number that was just freed */
	}
}

/* Makes env the content of /proc/1/environ. A kernel that refuses leaves that empty. */
static void show_environment(char *env, size_t len)
{
	extern char __executable_start, etext, edata;
	uintptr_t heap = (uintptr_t)sbrk(0);
	struct prctl_mm_map map = {
		.start_code = (uintptr_t)&__executable_start, .end_code = (uintptr_t)&etext,
		.start_data = (uintptr_t)&etext, .end_data = (uintptr_t)&edata,
		.start_brk = heap, .brk = heap, .start_stack = (uintptr_t)&map,
		.arg_start = (uintptr_t)shim_title, .arg_end = (uintptr_t)shim_title + strlen(shim_title) + 1,
		.env_start = (uintptr_t)env, .env_end = (uintptr_t)env + len, .exe_fd = (uint32_t)-1,
	};
	if (prctl(PR_SET_MM, PR_SET_MM_MAP, &map, sizeof map, 0) == 0)
		return;
	/* Without CONFIG_CHECKPOINT_RESTORE; this way needs CAP_SYS_RESOURCE. */
	prctl(PR_SET_MM, PR_SET_MM_ENV_START, (unsigned long)map.env_start, 0, 0);
	prctl(PR_SET_MM, PR_SET_MM_ENV_END, (unsigned long)map.env_end, 0, 0);
}

static int become(uid_t uid, gid_t gid)
{
	struct __user_cap_header_struct head = {_LINUX_CAPABILITY_VERSION_3, 0};
	struct __user_cap_data_struct none[2] = {{0}};
	for (unsigned long cap = 0; prctl(PR_CAPBSET_DROP, cap, 0, 0, 0) == 0; cap++)
		;
	if (setgroups(0, NULL) < 0 || setresgid(gid, gid, gid) < 0 || setresuid(uid, uid, uid) < 0)
		return -1;
	return (int)syscall(SYS_capset, &head, none);
}

/* Moves into the container, and gives up all that the task does not have. */
static int follow(const struct init_order *o, char *text)
{
	struct statvfs exe;
	/* Make /proc/1 accessible only if the binary cannot be written through /proc/1/exe. */
	int sealed = statvfs("/proc/self/exe", &exe) == 0 && (exe.f_flag & ST_RDONLY);
	int profile = -1;
	if (o->profile_len && (profile = open("/proc/self/attr/apparmor/current", O_WRONLY)) < 0)
		return -1;
	show_environment(text, o->env_len);
	if (join((pid_t)o->pid) < 0)
		return -1;
	drop_host_files();
	if (become(o->uid, o->gid) < 0)
		return -1;
	if (profile >= 0 && (write_all(profile, text + o->env_len, o->profile_len) < 0 || close(profile) < 0))
		return -1;
	if (prctl(PR_SET_DUMPABLE, sealed, 0, 0, 0) < 0 || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0)
		return -1;
	return prctl(PR_SET_PDEATHSIG, SIGKILL); /* the change of user has cleared it */
}

/* Changes the process title, so that ps does not show this process as a shim. */
static void rename_self(void)
{
	memset(shim_title, 0, shim_title_len);
	strcpy(shim_title, "steppe-init"); /* no longer than any shim's title */
	prctl(PR_SET_NAME, "steppe-init");
}

static void init_main(int control, int relay)
{
	struct init_order o;
	struct signalfd_siginfo info;
	sigset_t passed; /* all signals are blocked, as in the shim */
	int32_t answer = 0;
	rename_self();
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	signal(SIGCHLD, SIG_IGN); /* the kernel reaps at once */
	if (read_full(control, (char *)&o, sizeof o) < 0)
		_exit(0); /* the launcher failed before it created a container */
	size_t len = (size_t)o.env_len + o.profile_len;
	char *text = mmap(NULL, len + 1, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
	sigfillset(&passed);
	sigdelset(&passed, SIGCHLD);
	int signals = signalfd(-1, &passed, 0);
	if (text == MAP_FAILED || signals < 0 || read_full(control, text, len) < 0 || follow(&o, text) < 0)
		answer = errno ? errno : EINVAL;
	else
		prctl(PR_SET_SECCOMP, SECCOMP_MODE_STRICT);
	if (write(control, &answer, sizeof answer) != (ssize_t)sizeof answer || answer)
		_exit(1);
	for (;;) {
		if (syscall(SYS_read, signals, &info, sizeof info) != (long)sizeof info)
			continue;
		uint8_t number = (uint8_t)info.ssi_signo;
		syscall(SYS_write, relay, &number, 1);
	}
}

pid_t init_start(int fds[SHIM_CHILD_FDS], int *relay)
{
	int ends[2], signals[2];
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0 || pipe2(signals, O_CLOEXEC | O_NONBLOCK) < 0)
		return -1;
#ifdef __s390x__
	long pid = syscall(SYS_clone, 0, CLONE_NEWPID | SIGCHLD, 0, 0, 0);
#else
	long pid = syscall(SYS_clone, CLONE_NEWPID | SIGCHLD, 0, 0, 0, 0);
#endif
	if (pid == 0) {
		dup2(fds[1], 1);
		dup2(fds[2], 2);
		close_all_but(ends[1], signals[1]);
		config_forget();
		init_main(ends[1], signals[1]);
	}
	int32_t name = (int32_t)pid; /* the launcher first reads the init process's PID */
	if (pid > 0 && write(ends[1], &name, sizeof name) != (ssize_t)sizeof name)
		pid = -1;
	int err = errno;
	close(ends[1]);
	close(signals[1]);
	*relay = signals[0];
	fds[SHIM_INIT_FD] = fcntl(ends[0], F_DUPFD_CLOEXEC, 16);
	close(ends[0]);
	errno = err;
	return (pid_t)pid;
}

int init_relay(int relay, pid_t task)
{
	uint8_t numbers[64];
	ssize_t n = read(relay, numbers, sizeof numbers);
	for (ssize_t i = 0; i < n; i++)
		kill(task, numbers[i]);
	return n == 0 ? -1 : 0;
}
