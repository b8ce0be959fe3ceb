// SPDX-License-Identifier: Apache-2.0

// Checks that a C library for programs written for the Spread toolkit must pass. They use its public functions only, so
// they run with any library that has the same ones. "make check" and "go test ./clients/c" build and run them.
//
//	checks [CASE...]   a daemon serves $SPREAD: "4803" for a Unix socket, "4803@localhost" for TCP
//
// The exit status is the number of failed cases.
#include "checks.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { LIFETIME = 10 }; // seconds of a case

struct message got;
const char *server = "4803";
int peer;

void failed(const char *file, int line, const char *format, ...) {
	va_list args;
	va_start(args, format);
	printf("    %s:%d: ", file, line);
	vprintf(format, args);
	putchar('\n');
	va_end(args);
	fflush(stdout);
	_exit(1);
}

mailbox connect_as(const char *private_name, bool membership, name own) {
	mailbox m = -1;
	EQUAL(SP_connect(server, private_name, 0, membership, &m, own), ACCEPT_SESSION);
	return m;
}

void enter(mailbox m, const char *group) {
	EQUAL(SP_join(m, group), 0);
	EQUAL(SP_multicast(m, AGREED_MESS, group, 0, 0, NULL), 0); // comes back, because it is ordered behind the join
	EQUAL(receive(m), 0);
}

void join(mailbox m, const char *group) {
	EQUAL(SP_join(m, group), 0);
	CHECK(receive(m) > 0);
	CHECK(Is_reg_memb_mess(got.service) && strcmp(got.sender, group) == 0);
}

int receive_into(mailbox m, service flags, int max_groups, int max_length) {
	got.service = flags;
	got.type = 77;
	got.endian_mismatch = 77;
	got.num_groups = 77;
	memset(got.sender, 'z', sizeof got.sender);
	got.result = SP_receive(m, &got.service, got.sender, max_groups, &got.num_groups, got.groups, &got.type,
		&got.endian_mismatch, max_length, got.data);
	return got.result;
}

int receive(mailbox m) { return receive_into(m, 0, sizeof got.groups / sizeof *got.groups, sizeof got.data); }

bool is_ready(mailbox m, int milliseconds) {
	struct pollfd p = {m, POLLIN, 0};
	return poll(&p, 1, milliseconds) == 1 && (p.revents & POLLIN);
}

void await_bytes(mailbox m, int bytes) {
	int waiting = 0;
	do {
		sleep_for(1);
		CHECK(ioctl(m, FIONREAD, &waiting) == 0);
	} while (waiting < bytes);
	EQUAL(waiting, bytes);
}

void sleep_for(int milliseconds) {
	struct timespec t = {milliseconds / 1000, milliseconds % 1000 * 1000000L};
	while (nanosleep(&t, &t) != 0) {}
}

double seconds(void) {
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

int fork_case(void) {
	fflush(stdout);
	int pid = fork();
	CHECK(pid >= 0);
	return pid;
}

void finish(void) {
	fflush(stdout);
	_exit(0);
}

void wait_for_children(int count) {
	for (int i = 0; i < count; i++) {
		int status;
		CHECK(wait(&status) > 0);
		EQUAL(status, 0);
	}
}

static int listener;

int fake_port(void) {
	struct sockaddr_in a = {.sin_family = AF_INET};
	socklen_t size = sizeof a;
	a.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
	listener = socket(AF_INET, SOCK_STREAM, 0);
	CHECK(bind(listener, (struct sockaddr *)&a, size) == 0 && listen(listener, 5) == 0);
	CHECK(getsockname(listener, (struct sockaddr *)&a, &size) == 0);
	return ntohs(a.sin_port);
}

// accept_session is the daemon's part of the handshake.
static void *accept_session(void *unused) {
	char text[128];
	peer = accept(listener, NULL, NULL);
	CHECK(recv(peer, text, sizeof text, 0) >= 5);
	tell("\5NULL ", 6);
	EQUAL(recv(peer, text, 90, MSG_WAITALL), 90);
	tell("\1\4\4\0\6#me#dd", 11);
	return unused;
}

static mailbox connect_to_fake(int port) {
	char address[64];
	name own;
	mailbox m = -1;
	pthread_t thread;
	snprintf(address, sizeof address, "%d@127.0.0.1", port);
	EQUAL(pthread_create(&thread, NULL, accept_session, NULL), 0);
	EQUAL(SP_connect(address, "me", 0, 1, &m, own), ACCEPT_SESSION);
	EQUAL(pthread_join(thread, NULL), 0);
	CHECK(strcmp(own, "#me#dd") == 0);
	return m;
}

mailbox fake_daemon(void) {
	return connect_to_fake(fake_port());
}

// A receive buffer that shrinks after the handshake drops packets, and TCP then doubles its pauses until a read.
mailbox narrow_daemon(void) {
	const int port = fake_port(), small = 1 << 14;
	CHECK(setsockopt(listener, SOL_SOCKET, SO_RCVBUF, &small, sizeof small) == 0);
	mailbox m = connect_to_fake(port);
	CHECK(setsockopt(m, SOL_SOCKET, SO_SNDBUF, &small, sizeof small) == 0);
	return m;
}

char *write_word(char *to, unsigned value, bool big) {
	for (int i = 0; i < 4; i++) to[i] = (char)(value >> (big ? 24 - 8 * i : 8 * i));
	return to + 4;
}

int write_frame(char *to, struct frame f) {
	const unsigned little = ENDIAN_RESERVED;
	char *p = write_word(to, f.service | (f.big ? 0 : little), f.big);
	memset(p, 0, MAX_GROUP_NAME);
	strcpy(p, f.sender);
	p = write_word(p + MAX_GROUP_NAME, (unsigned)f.num_groups, f.big);
	p = write_word(p, (unsigned)(f.type & 0xffff) << 8 | (f.big_sender ? 0 : little), f.big_sender);
	p = write_word(p, (unsigned)f.length, f.big);
	for (int i = 0; i < f.num_groups; i++, p += MAX_GROUP_NAME) {
		memset(p, 0, MAX_GROUP_NAME);
		sprintf(p, "g%d", i);
	}
	if (f.length > 0) {
		memcpy(p, f.data, (size_t)f.length);
		p += f.length;
	}
	return (int)(p - to);
}

void tell(const char *bytes, int length) { EQUAL(write(peer, bytes, (size_t)length), length); }

void tell_later(const char *bytes, int length, int step, int milliseconds) {
	if (fork_case() != 0) return;
	for (int i = 0; i < length; i += step) {
		sleep_for(milliseconds);
		tell(bytes + i, length - i < step ? length - i : step);
	}
	finish();
}

// run_test runs a case in a process group, and ends what the case leaves behind. It reports whether the case passed.
static bool run_test(const struct test *t) {
	double begin = seconds();
	fflush(stdout);
	pid_t pid = fork();
	if (pid == 0) {
		setpgid(0, 0);
		t->run();
		finish();
	}
	int status = 0;
	bool ended = false;
	while (!(ended = waitpid(pid, &status, WNOHANG) == pid) && seconds() - begin < LIFETIME) sleep_for(2);
	kill(-pid, SIGKILL);
	if (!ended) {
		waitpid(pid, &status, 0);
		printf("    no end after %d s\n", LIFETIME);
	} else if (WIFSIGNALED(status)) {
		printf("    ended by signal %d\n", WTERMSIG(status));
	}
	printf("%s %s, %.2f s\n", status == 0 ? "ok  " : "FAIL", t->name, seconds() - begin);
	return status == 0;
}

int main(int argc, char **argv) {
	const struct test *lists[] = {connect_tests, message_tests, membership_tests, ready_tests, stream_tests, process_tests,
		thread_tests, loop_tests, mailbox_tests};
	int all = 0, bad = 0;
	if (getenv("SPREAD") != NULL) server = getenv("SPREAD");
	for (size_t i = 0; i < sizeof lists / sizeof *lists; i++) {
		for (const struct test *t = lists[i]; t->name != NULL; t++) {
			bool wanted = argc < 2;
			for (int k = 1; k < argc; k++) wanted = wanted || strcmp(argv[k], t->name) == 0;
			if (!wanted) continue;
			all++;
			bad += !run_test(t);
		}
	}
	printf("%d of %d cases failed\n", bad, all);
	return all == 0 ? 1 : bad;
}
