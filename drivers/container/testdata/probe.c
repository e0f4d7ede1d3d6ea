/* A program for the tests' containers. Its argument says how it treats SIGTERM, or
 * "calls" that it tries system calls. It exits with 7 when it has seen the signal. */
#define _GNU_SOURCE
#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <unistd.h>

static sigset_t term;

static void ready(void)
{
	puts("ready");
	fflush(stdout);
}

static void leave(int sig) { _exit(7); }

static void *wait_for_it(void *unused)
{
	ready();
	while (sigwaitinfo(&term, NULL) < 0)
		;
	/* From here on it looks unprepared, and must still get its time. */
	pthread_sigmask(SIG_UNBLOCK, &term, NULL);
	usleep(100000);
	_exit(7);
}

static void say(const char *name, long result) { printf("%s %s\n", name, result >= 0 ? "ok" : strerrorname_np(errno)); }

static int calls(void)
{
	say("unshare", unshare(CLONE_FILES)); /* the start needs it, the task may not */
	say("keyctl", syscall(SYS_keyctl, 0, -3, 0));
	say("clone3", syscall(SYS_clone3, NULL, 0));
	say("add_key", syscall(SYS_add_key, NULL, NULL, NULL, 0, 0));
	say("personality", syscall(SYS_personality, 0x0040000));
	say("future", syscall(1000));
	return 0;
}

static int calls32(void)
{
#ifdef __x86_64__
	int pid, refusal;
	__asm__ volatile("int $0x80" : "=a"(pid) : "a"(20) : "r8", "r9", "r10", "r11");
	__asm__ volatile("int $0x80" : "=a"(refusal) : "a"(310), "b"(CLONE_FILES) : "r8", "r9", "r10", "r11");
	printf("getpid %d unshare %d\n", pid == getpid(), refusal);
	return 0;
#endif
	return 1;
}

int main(int argc, char **argv)
{
	const char *mode = argv[1];
	struct signalfd_siginfo info;
	pthread_t thread;
	if (!strcmp(mode, "calls"))
		return calls();
	if (!strcmp(mode, "calls32"))
		return calls32();
	sigemptyset(&term);
	sigaddset(&term, SIGTERM);
	if (strstr("sigwait thread signalfd", mode))
		sigprocmask(SIG_BLOCK, &term, NULL);
	if (!strcmp(mode, "sigwait"))
		wait_for_it(NULL);
	if (!strcmp(mode, "thread")) {
		pthread_create(&thread, NULL, wait_for_it, NULL);
		syscall(SYS_exit, 0); /* the first thread alone */
	}
	ready();
	if (!strcmp(mode, "signalfd") && read(signalfd(-1, &term, 0), &info, sizeof info) > 0)
		return 7;
	if (!strcmp(mode, "late")) {
		usleep(300000);
		signal(SIGTERM, leave);
	}
	for (;;)
		if (strcmp(mode, "busy"))
			pause();
}
