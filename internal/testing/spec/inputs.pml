/* SPDX-License-Identifier: Apache-2.0 */

/* Prints the decision for all small inputs, which TestDecide compares with the Go function.
 *
 * A history has two terms, each with one update or one change of the voters. The second term continues the first one
 * with or without its entry. Each daemon is absent, has no log, or has any prefix of a term's log, with any number of
 * committed entries and any health.
 */
#include "choice.pml"

int terms[2];
Replica input[N];
byte connected, current, d, pick;

inline appendAny(entries) {
	readVoters(entries); current = voters;
	if
	:: pick = UPDATE
	:: current != only(0) -> pick = toggle(0)
	:: current != only(1) -> pick = toggle(1)
	:: current != only(2) -> pick = toggle(2)
	fi;
	entries = extended(entries, pick)
}

inline pickLog() {
	if
	:: input[d].log = 0
	:: input[d].log = terms[0]
	:: input[d].log = prefix(terms[1], length(terms[1]) - 1); input[d].term = 1
	:: input[d].log = terms[1]; input[d].term = 1
	fi;
	do
	:: input[d].known < length(input[d].log) -> input[d].known++
	:: break
	od;
	select(pick : SOUND .. DAMAGED); input[d].health = pick
}

init {
	atomic {
		readBound(VOTERS);
		appendAny(terms[0]);
		if
		:: terms[1] = termStart(1)
		:: terms[1] = extended(terms[0], termStart(1))
		fi;
		appendAny(terms[1]);
		each(d) {
			id[d] = d;
			if
			:: skip
			:: connected = connected | only(d); input[d].health = EMPTY
			:: connected = connected | only(d); pickLog()
			fi
		}
		skip;
		d_step {
			printf("input %d", connected);
			each(i) {
				report[i].log = input[i].log; report[i].term = input[i].term;
				report[i].known = input[i].known; report[i].health = input[i].health;
				printf(" %d %d %d %d", input[i].log, input[i].term, input[i].known, input[i].health)
			}
			decide(connected);
			printf(" %d %d\n", best, diverged);
			/* All inputs end in a few states, so the verifier need not store them. */
			each(i) { input[i].log = 0; input[i].term = 0; input[i].known = 0; input[i].health = 0 }
			skip
		}
	}
}
