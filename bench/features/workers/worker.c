// SPDX-License-Identifier: Apache-2.0

// Does the job "message" of the benchmark "features" with the C library. processes.go describes the dialog.

#include <evensong/sp.h>
#include <stdio.h>
#include <stdlib.h>

static void check(int result) {
	if (result < 0) {
		SP_error(result);
		exit(1);
	}
}

int main(int argc, char **argv) {
	if (argc != 8)
		return 2;
	const char *group = argv[3];
	int count = atoi(argv[4]), size = atoi(argv[5]), window = atoi(argv[7]), num_groups, mismatch;
	char own[MAX_GROUP_NAME], sender[MAX_GROUP_NAME], groups[1][MAX_GROUP_NAME], *data = calloc(1, (size_t)size);
	mailbox box;
	int16 type;

	check(SP_connect(argv[1], NULL, 0, 0, &box, own));
	check(SP_join(box, group));
	puts("ready");
	fflush(stdout);
	getchar();
	for (int left = count; left > 0; left -= window) {
		for (int i = 0; i < left && i < window; i++)
			check(SP_multicast(box, AGREED_MESS, group, 0, size, data));
		for (int i = 0; i < left && i < window; i++) {
			service kind = 0;
			check(SP_receive(box, &kind, sender, 1, &num_groups, groups, &type, &mismatch, size, data));
		}
	}
	puts("done");
	return SP_disconnect(box);
}
