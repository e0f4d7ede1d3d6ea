/* Kills the processes that a task left behind. They are found through its cgroup, if it has
 * one, and through the process tree, in which the shim is the subreaper. */
#define _GNU_SOURCE
#include "shim.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static char text[8 << 10];

/* An action on a process. It returns 0 if the process exists. */
typedef int (*action)(pid_t);

static int kill_now(pid_t pid)
{
	return kill(pid, SIGKILL);
}

/* Acts on every pid listed in a file of white-space separated numbers; the
 * shim itself is never in such a list. Returns how many, -1 if unreadable. */
static int each_listed(int dir, const char *path, action act)
{
	int fd = openat(dir, path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return -1;
	int count = 0;
	pid_t pid = 0;
	for (;;) {
		ssize_t n = read(fd, text, sizeof text);
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			break;
		for (ssize_t i = 0; i < n; i++) {
			if (text[i] >= '0' && text[i] <= '9') {
				pid = pid * 10 + (text[i] - '0');
				continue;
			}
			if (pid > 1 && pid != getpid() && act(pid) == 0)
				count++;
			pid = 0;
		}
	}
	if (pid > 1 && pid != getpid() && act(pid) == 0)
		count++;
	close(fd);
	return count;
}

static int put_file(int dir, const char *name, const char *value)
{
	int fd = openat(dir, name, O_WRONLY | O_CLOEXEC);
	if (fd < 0)
		return -1;
	ssize_t w = write(fd, value, strlen(value));
	close(fd);
	return w < 0 ? -1 : 0;
}

/* How deep below the task's cgroup processes are looked for. */
#define MAX_DEPTH 256

/* Kills the processes of a cgroup and of all below it. Returns how many. */
static int kill_subtree(int parent, const char *name, int depth)
{
	_Alignas(8) char entries[1024];
	int dir = depth > MAX_DEPTH ? -1 : openat(parent, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir < 0)
		return 0;
	int count = each_listed(dir, "cgroup.procs", kill_now);
	if (count < 0) /* a threaded cgroup lists no processes */
		count = 0;
	for (long n; (n = syscall(SYS_getdents64, dir, entries, sizeof entries)) > 0;) {
		for (long at = 0; at < n;) {
			struct dirent64_raw *d = (struct dirent64_raw *)(entries + at);
			at += d->len;
			if (d->type == DT_DIR && strcmp(d->name, ".") != 0 && strcmp(d->name, "..") != 0)
				count += kill_subtree(dir, d->name, depth + 1);
		}
	}
	if (count > 0) /* on v1 a frozen process does not die */
		put_file(dir, "freezer.state", "THAWED");
	close(dir);
	return count;
}

static int kill_cgroup(const char *path)
{
	int n = kill_subtree(AT_FDCWD, path, 0);
	int dir = n > 0 ? open(path, O_PATH | O_DIRECTORY | O_CLOEXEC) : -1;
	if (dir < 0)
		return n;
	/* The cgroup was not empty. Kill it atomically, so that no process escapes by forking. */
	if (put_file(dir, "cgroup.kill", "1") < 0) {
		put_file(dir, "freezer.state", "FROZEN");
		kill_subtree(dir, ".", 0);
		put_file(dir, "freezer.state", "THAWED");
	}
	close(dir);
	return n;
}

static pid_t parent_of(const char *pid)
{
	char path[64], *p;
	size_t at = put_str(path, 0, sizeof path, "/proc/");
	at = put_str(path, at, sizeof path, pid);
	put_str(path, at, sizeof path, "/stat");
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return 0;
	char line[512];
	ssize_t n = read(fd, line, sizeof line - 1);
	close(fd);
	if (n <= 0)
		return 0;
	line[n] = 0;
	p = strrchr(line, ')');
	return p && strlen(p) > 4 ? (pid_t)strtol(p + 4, NULL, 10) : 0;
}

/* For kernels without /proc/<pid>/task/<tid>/children. */
static int each_child_by_scan(pid_t parent, action act)
{
	static char entries[8 << 10];
	int count = 0, fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		return 0;
	for (;;) {
		long n = syscall(SYS_getdents64, fd, entries, sizeof entries);
		if (n <= 0)
			break;
		for (long at = 0; at < n;) {
			struct dirent64_raw *d = (struct dirent64_raw *)(entries + at);
			at += d->len;
			if (d->name[0] < '1' || d->name[0] > '9' || parent_of(d->name) != parent)
				continue;
			if (act((pid_t)strtol(d->name, NULL, 10)) == 0)
				count++;
		}
	}
	close(fd);
	return count;
}

/* Acts on the children of a process that has one thread. Returns how many. */
static int each_child(pid_t parent, action act)
{
	char path[64];
	size_t at = put_str(path, 0, sizeof path, "/proc/");
	at = put_num(path, at, sizeof path, (uint64_t)parent);
	at = put_str(path, at, sizeof path, "/task/");
	at = put_num(path, at, sizeof path, (uint64_t)parent);
	put_str(path, at, sizeof path, "/children");
	int children = each_listed(AT_FDCWD, path, act);
	return children < 0 ? each_child_by_scan(parent, act) : children;
}

/* Kills all that can be found now. Grandchildren become children as their
 * parents die, so the caller repeats this until nobody is left. Returns how
 * many were found. */
int kill_stragglers(const char *cgroup_dir)
{
	int in_group = cgroup_dir[0] ? kill_cgroup(cgroup_dir) : 0;
	int children = each_child(getpid(), kill_now);
	return children > in_group ? children : in_group;
}

/* Sends SIGTERM only once to each process, because many take a second one as the order to exit
 * at once. */
static int terminate_once(pid_t pid)
{
	static pid_t told[64];
	for (size_t i = 0; i < sizeof told / sizeof told[0] && told[i] != pid; i++) {
		if (told[i] == 0) {
			told[i] = pid;
			return kill(pid, SIGTERM);
		}
	}
	return kill(pid, 0);
}

/* Asks the orphans that a container's init process has adopted to end. Returns how many are
 * left. */
int terminate_orphans(pid_t init)
{
	return each_child(init, terminate_once);
}
