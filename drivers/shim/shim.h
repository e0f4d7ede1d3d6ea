/*
 * The task shim: one tiny process per task that outlives agent and driver.
 *
 * It is C in a constructor so that a process started as "<binary> __shim" never
 * starts the Go runtime: it costs some dozens of kilobytes instead of some
 * megabytes. It has one thread, no heap to speak of, and static buffers.
 *
 *   driver --config--> shim --fork--> task              (plain mode)
 *   driver --config--> shim --fork--> launcher --...--> task   (launch mode)
 *   driver --config--> program                         (enter mode, no shim)
 *
 * Enter mode runs a program beside a task: in its cgroup, as its user.
 *
 * Invariants:
 *   - the task's exit is recorded before the shim ends (or was killed itself);
 *   - the shim ends only when the task and all its descendants are gone, or
 *     after the bounds named below;
 *   - nothing that happens to a log file ever blocks or kills the task.
 */
#ifndef STEPPE_SHIM_H
#define STEPPE_SHIM_H

#include <stdint.h>
#include <sys/types.h>
#include <time.h>

/* The shim reads its configuration from this descriptor and reports the start on it. */
#define SHIM_CONTROL_FD 3
/* A launcher reports to the shim on this descriptor. */
#define SHIM_LAUNCH_FD 3
/* The launcher uses this descriptor to tell the container's init process which process to
 * follow. */
#define SHIM_INIT_FD 4
/* Maximum size of a configuration. The kernel limits argv and environment to 6 MiB, and the
 * launcher's payload contains them a second time. */
#define SHIM_MAX_CONFIG (32u << 20)
/* Maximum numbers of cgroups to join, rlimits and supplementary groups. */
#define SHIM_MAX_JOIN 16
#define SHIM_MAX_RLIMIT 16
#define SHIM_MAX_GROUPS 1024
/* In milliseconds: how long to keep killing leftover processes after the task's exit, and how
 * long to wait after that for an outside process to close the log pipes. */
#define SHIM_SWEEP_MS 5000
#define SHIM_DRAIN_MS 500
/* The pause between two rounds of killing, in milliseconds. */
#define SHIM_SWEEP_STEP_MS 20

/* Stages of a start, as reported to the driver; keep in step with errors.go. */
enum shim_stage {
	STAGE_CONFIG = 1,
	STAGE_CONTROL_DIR,
	STAGE_OUTPUT,
	STAGE_FORK,
	STAGE_CGROUP,
	STAGE_OOM_SCORE,
	STAGE_RLIMIT,
	STAGE_GROUPS,
	STAGE_USER,
	STAGE_WORK_DIR,
	STAGE_EXEC,
	STAGE_LAUNCHER,
	STAGE_NETWORK,
	STAGE_INIT,
	STAGE_MOUNTS,
};

struct shim_rlimit {
	int resource;
	uint64_t soft, hard;
};

/* One task, as the driver described it. Strings point into the received
 * configuration and are gone after the start (config_release). */
struct shim_config {
	const char *path, *cwd, *boot_id, *netns;
	char **argv, **envp;
	size_t argc, envc;
	int set_user;
	uid_t uid;
	gid_t gid;
	gid_t groups[SHIM_MAX_GROUPS];
	size_t ngroups;
	const char *join[SHIM_MAX_JOIN];
	size_t njoin;
	struct shim_rlimit rlimits[SHIM_MAX_RLIMIT];
	size_t nrlimits;
	int set_oom, oom_score_adj;
	int init;       /* fork an init process for the container */
	int own_mounts; /* the launcher has a mount namespace of its own */
	const char *log_dir, *log_name;
	int64_t log_max_files, log_max_bytes;
	const char *out_path, *err_path;
	const char *payload;
	size_t payload_len;
	/* kept after the start */
	char dir[4096];
	char kill_dir[4096];
};

/* A rotated log and the pipe that feeds it. */
struct shim_log {
	int pipe;     /* read end, -1 at end of file */
	int dir;      /* descriptor of the log directory */
	int file;     /* current file, -1 while it cannot be opened */
	int times;    /* its timestamp file, -1 until the first timestamp */
	int line_start;
	uint64_t stamped; /* time of the newest stamp */
	int64_t times_size, size, max_bytes, max_files, index, oldest;
	uint64_t dropped;
	char prefix[300]; /* "<name>.stdout." */
	char times_prefix[300]; /* ".<name>.out-times." */
};

/* What getdents64 returns. */
struct dirent64_raw {
	uint64_t ino;
	int64_t off;
	uint16_t len;
	uint8_t type;
	char name[];
};

/* shim_main.c */
extern char *shim_title; /* the command line, "steppe-shim ..." */
extern size_t shim_title_len;

/* shim_config.c */
int read_full(int fd, char *b, size_t n);
int config_read(struct shim_config *c, int fd);
void config_release(struct shim_config *c);
/* Unmaps the received configuration without clearing the pointers into it. It is for a forked
 * child that no longer needs the configuration. */
void config_forget(void);

/* shim_child.c */
struct shim_child {
	pid_t pid;
	int stage, err; /* of a failed start */
};
struct shim_warning {
	int stage, err;
};
/* Starts the task or its launcher. fds are stdin, stdout, stderr, the launcher's report socket
 * and the socket to the init process (-1 if unused). The child's warnings are forwarded to
 * report. */
#define SHIM_CHILD_FDS 5
int child_start(const struct shim_config *c, const int fds[SHIM_CHILD_FDS], int report, struct shim_child *out);
/* Enter mode: executes the program in this process, without a shim. It does not return, and
 * writes failures to notes. */
void child_enter(const struct shim_config *c, int notes);
void child_refuse(int notes, int stage, int err);

/* shim_init.c */
/* Forks the init process in a new PID namespace, with the stdout and stderr of fds, and stores
 * the launcher's socket to it in fds. *relay is set to a pipe on which it reports the signals
 * that it receives. */
pid_t init_start(int fds[SHIM_CHILD_FDS], int *relay);
/* Forwards the signals reported on relay to the task. Returns -1 if the init process is gone. */
int init_relay(int relay, pid_t task);

/* shim_terminal.c */
/* Reads a message from the launcher, like read(2). If the message carries the master of the
 * task's terminal, it sets *terminal and fails with EAGAIN. */
ssize_t terminal_receive(int launch, char *b, size_t cap, int *terminal);
/* Logs one read of the terminal's output, or discards it if l is NULL. Returns 1 if there may
 * be more, 0 if there is none now, and -1 at the end. */
int terminal_pump(int terminal, struct shim_log *l);

/* shim_log.c */
/* stream is "out" or "err". */
int log_open(struct shim_log *l, const struct shim_config *c, const char *stream, int pipe);
void log_store(struct shim_log *l, const char *p, size_t n);

/* shim_pump.c */
/* Starts recording the order of writes to the two pipes. All signals must be blocked. */
void pump_watch(struct shim_log logs[2]);
/* Limits the queue of signals that records that order, because it counts against all processes
 * of the user. Call it after forking, since children would inherit the limit. */
void pump_limit(void);
/* Logs the data that is available on both pipes. A pipe at end of file is closed and set to
 * -1. */
void pump(struct shim_log logs[2]);

/* shim_logs_main.c */
void logs_main(int argc, char **argv);

/* shim_kill.c */
int kill_stragglers(const char *cgroup_dir);
int terminate_orphans(pid_t init);

/* shim_record.c */
int record_reserve(const char *dir, const char *name);
int record_status(const struct shim_config *c, int fd, pid_t pid, uint64_t start, uint64_t time_ns);
int record_exit(const char *dir, int fd, int wait_status, int stragglers, uint64_t dropped);
uint64_t process_start(pid_t pid);
size_t put_str(char *b, size_t at, size_t cap, const char *s);
size_t put_num(char *b, size_t at, size_t cap, uint64_t n);
uint64_t clock_ns(clockid_t id);
int64_t now_ms(void);
ssize_t write_all(int fd, const void *buf, size_t n);
void path_join(char *out, size_t cap, const char *dir, const char *name);

#endif
