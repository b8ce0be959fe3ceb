// SPDX-License-Identifier: Apache-2.0

// A member for tests that judge histories: it does random things in groups, and prints its requests and messages.
// The package internal/testing/interop describes its arguments and its lines.
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sp.h"

enum { GOODBYE = 999, MAX_DATA = 4000, MAX_MEMBERS = 100 };

static mailbox session;
static unsigned state;

// The lock keeps the lines in the session's own order: what it had seen before it sent.
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static int goodbyes, wanted;

static unsigned below(unsigned limit) {
	state = state * 1103515245 + 12345;
	return state / 65536 % limit;
}

static void must(int result, const char *what) {
	if (result >= 0) return;
	fprintf(stderr, "%s: %d\n", what, result);
	exit(1);
}

static void print_names(const char *key, char names[][MAX_GROUP_NAME], int count) {
	printf(",\"%s\":[", key);
	for (int i = 0; i < count; i++) printf("%s\"%s\"", i > 0 ? "," : "", names[i]);
	putchar(']');
}

static void print_base64(const char *data, int length) {
	static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
	printf(",\"data\":\"");
	for (int i = 0; i < length; i += 3) {
		unsigned group = 0;
		for (int k = 0; k < 3; k++) group = group << 8 | (i + k < length ? (unsigned char)data[i + k] : 0);
		for (int k = 0; k < 4; k++) putchar(i + k > length ? '=' : digits[group >> (18 - 6 * k) & 63]);
	}
	putchar('"');
}

static void end_line(void) {
	puts("}");
	fflush(stdout);
}

static void print_kind(const char *kind) {
	printf("{\"kind\":\"%s\"", kind);
	end_line();
}

static void print_view(const char *group, service type, char members[][MAX_GROUP_NAME], int count, const char *body) {
	membership_info info;
	vs_set_info sets[MAX_MEMBERS];
	char names[MAX_MEMBERS][MAX_GROUP_NAME];
	unsigned mine = 0;
	must(SP_get_memb_info(body, type, &info), "membership");
	printf("{\"kind\":\"%s\",\"group\":\"%s\",\"id\":[%u,%u,%u]", Is_reg_memb_mess(type) ? "view" : "signal", group,
		(unsigned)info.gid.id[0], (unsigned)info.gid.id[1], (unsigned)info.gid.id[2]);
	if (Is_reg_memb_mess(type)) {
		printf(",\"cause\":\"%s\"", Is_caused_join_mess(type) ? "join" : Is_caused_leave_mess(type) ? "leave" :
			Is_caused_disconnect_mess(type) ? "disconnect" : "network");
		print_names("members", members, count);
		int num_sets = SP_get_vs_sets_info(body, sets, MAX_MEMBERS, &mine);
		must(num_sets, "sets");
		printf(",\"mine\":%u,\"sets\":[", mine);
		for (int i = 0; i < num_sets; i++) {
			int n = SP_get_vs_set_members(body, &sets[i], names, MAX_MEMBERS);
			must(n, "members of a set");
			printf("%s[", i > 0 ? "," : "");
			for (int k = 0; k < n; k++) printf("%s\"%s\"", k > 0 ? "," : "", names[k]);
			putchar(']');
		}
		putchar(']');
	}
	end_line();
}

static void *read_events(void *unused) {
	static char sender[MAX_GROUP_NAME], groups[MAX_MEMBERS][MAX_GROUP_NAME], data[MAX_DATA];
	for (;;) {
		service type = 0;
		int num_groups, mismatch;
		int16 kind;
		int length = SP_receive(session, &type, sender, MAX_MEMBERS, &num_groups, groups, &kind, &mismatch, sizeof data, data);
		if (length == ILLEGAL_SESSION || length == CONNECTION_CLOSED) return unused; // disconnected
		must(length, "receive");
		pthread_mutex_lock(&lock);
		if (Is_regular_mess(type)) {
			printf("{\"kind\":\"message\",\"sender\":\"%s\",\"service\":%d,\"type\":%d", sender, type, kind);
			print_names("groups", groups, num_groups);
			print_base64(data, length);
			end_line();
			if (kind == GOODBYE && ++goodbyes == wanted) print_kind("complete");
		} else if (Is_self_leave(type)) {
			printf("{\"kind\":\"selfleave\",\"group\":\"%s\"", sender);
			end_line();
		} else {
			print_view(sender, type, groups, num_groups, data);
		}
		pthread_mutex_unlock(&lock);
	}
}

static void multicast(service type, int16 kind, const char *data, int length, char groups[][MAX_GROUP_NAME], int count) {
	pthread_mutex_lock(&lock);
	printf("{\"kind\":\"multicast\",\"service\":%d,\"type\":%d", type, kind);
	print_names("groups", groups, count);
	print_base64(data, length);
	end_line();
	pthread_mutex_unlock(&lock);
	must(SP_multigroup_multicast(session, type, count, (const char(*)[MAX_GROUP_NAME])groups, kind, length, data), "multicast");
}

static void change(bool joins, const char *group) {
	pthread_mutex_lock(&lock);
	printf("{\"kind\":\"%s\",\"group\":\"%s\"", joins ? "join" : "leave", group);
	end_line();
	pthread_mutex_unlock(&lock);
	must(joins ? SP_join(session, group) : SP_leave(session, group), "join or leave");
}

int main(int argc, char **argv) {
	static const service services[] = {RELIABLE_MESS, FIFO_MESS, CAUSAL_MESS, AGREED_MESS, SAFE_MESS};
	char own[MAX_GROUP_NAME], room[][MAX_GROUP_NAME] = {"room", "red", "green"}, data[MAX_DATA], line[100];
	bool inside[3] = {true, false, false};
	pthread_t reader;
	if (argc != 5) {
		fprintf(stderr, "usage: member ADDRESS NAME SEED ROUNDS\n");
		return 2;
	}
	state = (unsigned)atoi(argv[3]);
	must(SP_connect(argv[1], argv[2], 0, 1, &session, own), "connect");
	printf("{\"kind\":\"connect\",\"private\":\"%s\"", own);
	end_line();
	pthread_create(&reader, NULL, read_events, NULL);
	change(true, "room");
	for (int i = 0; i < atoi(argv[4]); i++) {
		unsigned first = below(3), count = first < 2 ? 1 + below(2) : 1;
		if (below(100) < 15) {
			unsigned group = 1 + below(2);
			inside[group] = !inside[group];
			change(inside[group], room[group]);
			continue;
		}
		int text = snprintf(data, sizeof data, "%s %d", argv[2], i), length = text + (below(3) == 0 ? 3000 : 20);
		for (int k = text; k < length; k++) data[k] = (char)below(256);
		service type = services[below(5)] | (below(5) == 0 ? SELF_DISCARD : 0);
		multicast(type, (int16)i, data, length, room + first, (int)count);
	}
	pthread_mutex_lock(&lock);
	print_kind("ready");
	pthread_mutex_unlock(&lock);
	while (fgets(line, sizeof line, stdin) != NULL) {
		int members;
		if (sscanf(line, "end %d", &members) != 1) continue;
		int length = snprintf(data, sizeof data, "goodbye of %s", argv[2]);
		multicast(SAFE_MESS, GOODBYE, data, length, room, 1);
		pthread_mutex_lock(&lock);
		wanted = members;
		if (goodbyes == wanted) print_kind("complete");
		pthread_mutex_unlock(&lock);
	}
	must(SP_disconnect(session), "disconnect");
	pthread_join(reader, NULL);
	return 0;
}
