/* Sets up the task's process between fork and execve. */
#define _GNU_SOURCE
#include "shim.h"
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* A message from the child on its close-on-exec pipe. If fatal is set, the start has failed. */
struct child_note {
	int fatal, stage, err;
};

static void note(int fd, int fatal, int stage, int err)
{
	struct child_note n = {fatal, stage, err};
	write_all(fd, &n, sizeof n);
	if (fatal)
		_exit(127);
}

static int write_file(const char *path, const char *text)
{
	int fd = open(path, O_WRONLY | O_CLOEXEC);
	if (fd < 0)
		return -1;
	ssize_t w = write(fd, text, strlen(text));
	int err = errno;
	close(fd);
	errno = err;
	return w < 0 ? -1 : 0;
}

/* The kernel's struct sigaction, in which all zeros mean the default disposition. The raw
 * system call is needed because the C library's sigaction refuses its reserved signals (32 and
 * 33), which some parents leave ignored. */
struct default_action {
	void *handler;
	unsigned long flags;
	void *restorer;
	unsigned long mask;
};

/* The kernel's highest signal number. */
enum { last_signal = 64 };

static void reset_signals(void)
{
	struct default_action def;
	memset(&def, 0, sizeof def);
	for (int s = 1; s <= last_signal; s++)
		if (s != SIGKILL && s != SIGSTOP)
			syscall(SYS_rt_sigaction, s, &def, NULL, sizeof def.mask);
	unsigned long none = 0;
	syscall(SYS_rt_sigprocmask, SIG_SETMASK, &none, NULL, sizeof none);
}

static void set_oom(const struct shim_config *c, int notes)
{
	char num[24];
	size_t at = 0;
	int v = c->set_oom ? c->oom_score_adj : 0;
	if (v < 0)
		at = put_str(num, at, sizeof num, "-");
	put_num(num, at, sizeof num, (uint64_t)(v < 0 ? -v : v));
	/* Only what the job's author asked for is worth a warning. */
	if (write_file("/proc/self/oom_score_adj", num) < 0 && c->set_oom)
		note(notes, 0, STAGE_OOM_SCORE, errno);
}

static void set_limits(const struct shim_config *c, int notes)
{
	for (size_t i = 0; i < c->njoin; i++)
		if (write_file(c->join[i], "0") < 0)
			note(notes, 1, STAGE_CGROUP, errno);
	set_oom(c, notes);
	for (size_t i = 0; i < c->nrlimits; i++) {
		struct rlimit r = {c->rlimits[i].soft, c->rlimits[i].hard};
		if (setrlimit((__rlimit_resource_t)c->rlimits[i].resource, &r) < 0)
			note(notes, 0, STAGE_RLIMIT, errno);
	}
}

static void join_network(const struct shim_config *c, int notes)
{
	if (!c->netns)
		return;
	int fd = open(c->netns, O_RDONLY | O_CLOEXEC);
	if (fd < 0 || setns(fd, CLONE_NEWNET) < 0)
		note(notes, 1, STAGE_NETWORK, errno);
	close(fd);
}

static void set_user(const struct shim_config *c, int notes)
{
	if (!c->set_user)
		return;
	if (setgroups(c->ngroups, c->groups) < 0)
		note(notes, 1, STAGE_GROUPS, errno);
	if (setresgid(c->gid, c->gid, c->gid) < 0)
		note(notes, 1, STAGE_GROUPS, errno);
	if (setresuid(c->uid, c->uid, c->uid) < 0)
		note(notes, 1, STAGE_USER, errno);
}

static void die_with_parent(pid_t parent)
{
	/* A change of user clears it, so this is called again after set_user. */
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (getppid() != parent)
		_exit(127);
}

/* In a young Go process, the runtime's monitor wakes every 20 microseconds, which took a tenth of
 * a launcher's processor time. Timer slack slows it down. The task gets the usual slack back. */
static const unsigned long launcher_slack_ns = 2000000;

static void child(const struct shim_config *c, const int fds[SHIM_CHILD_FDS], int notes, pid_t parent)
{
	reset_signals();
	setsid();
	die_with_parent(parent);
	for (int i = 0; i < SHIM_CHILD_FDS; i++)
		if (fds[i] >= 0 && dup2(fds[i], i) < 0)
			note(notes, 1, STAGE_OUTPUT, errno);
	set_limits(c, notes);
	if (c->payload)
		prctl(PR_SET_TIMERSLACK, launcher_slack_ns);
	if (c->own_mounts && unshare(CLONE_NEWNS) < 0)
		note(notes, 1, STAGE_MOUNTS, errno);
	join_network(c, notes);
	set_user(c, notes);
	die_with_parent(parent);
	if (chdir(c->cwd) < 0)
		note(notes, 1, STAGE_WORK_DIR, errno);
	execve(c->path, c->argv, c->envp);
	note(notes, 1, STAGE_EXEC, errno);
}

/* Executes the program of c in this process, with the task's cgroups, network and user. */
void child_enter(const struct shim_config *c, int notes)
{
	reset_signals();
	set_limits(c, notes);
	join_network(c, notes);
	set_user(c, notes);
	if (chdir(c->cwd) < 0)
		note(notes, 1, STAGE_WORK_DIR, errno);
	execve(c->path, c->argv, c->envp);
	note(notes, 1, STAGE_EXEC, errno);
}

void child_refuse(int notes, int stage, int err)
{
	note(notes, 1, stage, err);
}

static void report_warning(int report, const struct child_note *n)
{
	char b[64];
	size_t at = put_str(b, 0, sizeof b, "warn ");
	at = put_num(b, at, sizeof b, (uint64_t)n->stage);
	at = put_str(b, at, sizeof b, " ");
	at = put_num(b, at, sizeof b, (uint64_t)n->err);
	at = put_str(b, at, sizeof b, "\n");
	write_all(report, b, at);
}

static int fail(struct shim_child *out, int stage, int err)
{
	out->stage = stage;
	out->err = err;
	return -1;
}

int child_start(const struct shim_config *c, const int fds[SHIM_CHILD_FDS], int report, struct shim_child *out)
{
	int notes[2], moved;
	pid_t self = getpid();
	if (pipe2(notes, O_CLOEXEC) < 0)
		return fail(out, STAGE_FORK, errno);
	/* Above the descriptors that the child dup2s onto 0 to 4. */
	moved = fcntl(notes[1], F_DUPFD_CLOEXEC, 16);
	close(notes[1]);
	if (moved < 0)
		return fail(out, STAGE_FORK, errno);
	pid_t pid = fork();
	if (pid < 0)
		return fail(out, STAGE_FORK, errno);
	if (pid == 0)
		child(c, fds, moved, self);
	close(moved);
	struct child_note n;
	for (;;) {
		ssize_t r = read(notes[0], &n, sizeof n);
		if (r < 0 && errno == EINTR)
			continue;
		if (r != (ssize_t)sizeof n)
			break; /* end of file: the program runs */
		if (n.fatal) {
			waitpid(pid, NULL, 0);
			close(notes[0]);
			return fail(out, n.stage, n.err);
		}
		report_warning(report, &n);
	}
	close(notes[0]);
	out->pid = pid;
	return 0;
}
