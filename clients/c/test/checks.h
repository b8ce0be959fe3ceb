// SPDX-License-Identifier: Apache-2.0

// Shared helpers: assertions, connections, a fake daemon.
#ifndef CHECKS_H
#define CHECKS_H

#include <stdbool.h>
#include <stddef.h>

#include "fl.h"

// CHECK ends the case as failed unless the condition holds.
#define CHECK(condition) \
	do { \
		if (!(condition)) failed(__FILE__, __LINE__, "%s", #condition); \
	} while (0)

// EQUAL ends the case as failed unless both numbers are the same.
#define EQUAL(got, want) \
	do { \
		long got_ = (long)(got), want_ = (long)(want); \
		if (got_ != want_) failed(__FILE__, __LINE__, "%s is %ld, want %ld", #got, got_, want_); \
	} while (0)

void failed(const char *file, int line, const char *format, ...)
	__attribute__((noreturn, format(printf, 3, 4)));

// A test case has a process of its own, and ten seconds.
struct test {
	const char *name;
	void (*run)(void);
};

#define TEST(function) {#function, function}

// Each file has a list of cases, which ends with an empty one.
extern const struct test connect_tests[], message_tests[], membership_tests[], ready_tests[], stream_tests[],
	process_tests[], thread_tests[], loop_tests[], mailbox_tests[];

typedef char name[MAX_GROUP_NAME];

// What SP_receive has returned last.
struct message {
	int result;
	service service;
	name sender;
	int num_groups;
	name groups[400];
	int16 type;
	int endian_mismatch;
	char data[200000];
};

extern struct message got;
extern const char *server; // the daemon's address, as SP_connect wants it

// connect_as connects to the daemon; own is the private group.
mailbox connect_as(const char *private_name, bool membership, name own);

// enter joins a group and returns when the daemon has put this session into it. Only for sessions without memberships.
void enter(mailbox m, const char *group);

// join joins a group and takes the membership message.
void join(mailbox m, const char *group);

// receive_into takes the next message into got, with these flags, and with buffers as if they were so short.
int receive_into(mailbox m, service flags, int max_groups, int max_length);

int receive(mailbox m);

// is_ready asks poll whether the mailbox is readable, and waits so many milliseconds for it.
bool is_ready(mailbox m, int milliseconds);

// await_bytes waits until so many bytes have arrived in the socket.
void await_bytes(mailbox m, int bytes);

void sleep_for(int milliseconds);

double seconds(void); // a clock

// fork_case starts a process that belongs to the case. It returns 0 in it, and must end with finish.
int fork_case(void);
void finish(void) __attribute__((noreturn));

// wait_for_children fails unless all processes of fork_case end well.
void wait_for_children(int count);

// fake_daemon connects to a daemon that the case plays itself, by reading from and writing to peer. The private group
// of the session is "#me#dd".
mailbox fake_daemon(void);
extern int peer;

// narrow_daemon is a fake_daemon with small socket buffers.
mailbox narrow_daemon(void);

// fake_port listens on a port and lets the first client wait for an answer.
int fake_port(void);

// frame writes a message as a daemon does, and returns its length. The groups are "g0", "g1" and so on.
struct frame {
	bool big;        // the daemon is a big-endian machine
	bool big_sender; // the sender is one
	unsigned service;
	const char *sender;
	int num_groups, type, length;
	const char *data;
};
int write_frame(char *to, struct frame f);

// write_word writes a number as a machine of that byte order, and returns the address behind it.
char *write_word(char *to, unsigned value, bool big);

// tell writes bytes to the session.
void tell(const char *bytes, int length);

// tell_later has another process write them, in steps of so many bytes, each after so many milliseconds.
void tell_later(const char *bytes, int length, int step, int milliseconds);

#endif
