/* SPDX-License-Identifier: Apache-2.0 */

/* Which log continues: steps 2 and 3 of docs/protocol/choice.md, for the logs of one cluster. */

#define NONE N /* N is the number of daemons, from three to five */
#define each(x) for (x : 0 .. N - 1)
#define max(a, b) ((a) > (b) -> (a) : (b))

/* A set has one bit for each daemon, or for each ID. A daemon's ID is its index, and each wiped directory gets a
 * new one. */
#define only(x) (1 << (x))
#define has(set, x) (((set) >> (x)) & 1)
#define IDS (N + 2)
#define size(set) (has(set, 0) + has(set, 1) + has(set, 2) + has(set, 3) + has(set, 4) + has(set, 5) + has(set, 6))
#define includes(set, part) (((set) & (part)) == (part))
#define isQuorum(set, voters) (2 * size((set) & (voters)) > size(voters))

/* A log is an integer with up to six entries of four bits, which follow the bootstrap. An entry adds or removes one
 * voter, is an update, or starts a term. Logs are compared by their prefixes, so equal updates of two terms differ. */
#define toggle(x) (1 + (x))
#define UPDATE 8
#define termStart(ring) (UPDATE + (ring))
#define at(log, position) (((log) >> 4 * (position)) & 15)
#define prefix(log, n) ((log) & (only(4 * (n)) - 1))
#define agree(a, b, n) (prefix((a) ^ (b), n) == 0)
#define exceeds(log, n) ((log) >= only(4 * (n)))
#define length(l) (exceeds(l, 0) + exceeds(l, 1) + exceeds(l, 2) + exceeds(l, 3) + exceeds(l, 4) + exceeds(l, 5))
#define extended(log, entry) ((log) | (entry) << 4 * length(log))

#define SOUND 0
#define DOUBTFUL 1
#define DAMAGED 2
#define EMPTY 3 /* the daemon has no log */

typedef Replica {
	int log;
	byte term;  /* the last one whose log the daemon has adopted */
	byte known; /* the daemon knows that this many entries are committed */
	byte health
}

/* The verifier reads its bounds from the environment, so that one build serves many searches. */
#define readBound(name) c_code { name = atoi(getenv(#name)); }
hidden byte VOTERS; /* the first daemons that vote */

byte id[N];

/* Hidden variables are no part of the state. Each step sets them before it reads them. */
hidden Replica report[N];    /* the input of decide */
hidden byte best, diverged;  /* its result: a daemon or NONE, and a set of daemons */
hidden byte isSettled;       /* and whether a member knows that the last change in the best log has committed */
hidden byte voters, since, previous; /* the result of readVoters */
hidden byte votersOf[N], lastChange[N];
hidden byte i, j, p, logs, untried, present, counted, awaited, informed, candidate, isOutdated, isRefuted;

/* Finds the newest voters of a log, the position after their entry, and the voters before them. */
inline readVoters(entries) {
	voters = only(VOTERS) - 1; since = 0; previous = 0; p = 0;
	do
	:: exceeds(entries, p) ->
		if
		:: at(entries, p) < UPDATE -> previous = voters; voters = voters ^ only(at(entries, p) - 1); since = p + 1
		:: else
		fi;
		p++
	:: else -> break
	od
}

/* A third voter counts only after both others have written its addition. */
#define addsThird (size(previous) == 2 && size(voters) == 3)
#define deciders(hasCommitted) (addsThird && !(hasCommitted) -> previous : voters)

#define isLater(a, b) (report[a].term > report[b].term)
#define isLonger(a, b) (length(report[a].log) > length(report[b].log))
#define isNewer(a, b) (isLater(a, b) || (!isLater(b, a) && isLonger(a, b)))

/* b lacks an entry that a knows to be committed. */
#define conflicts(a, b) (!agree(report[a].log, report[b].log, report[a].known))

/* b lacks a committed change of the voters that a has, and has not made the same change itself. */
#define changedAlike(a, b) (lastChange[a] == lastChange[b] && votersOf[a] == votersOf[b])
#define outdates(a, b) (!agree(report[a].log, report[b].log, lastChange[a]) && !changedAlike(a, b))

#define diverges(a, b) (conflicts(a, b) || (report[a].health != DAMAGED && isLater(a, b) && outdates(b, a)))

/* Sets counted to the IDs that count for the candidate's log. A doubtful voter counts only if no voter is absent.
 * That includes the voters before an uncommitted change to one or two voters, unless these have that change. */
inline countVotes() {
	readVoters(report[candidate].log);
	counted = 0; informed = 0; isSettled = false;
	each(j) {
		isSettled = isSettled || (has(logs, j) && report[j].known >= since && !conflicts(j, candidate));
		if
		:: has(present, id[j]) && report[j].term == report[candidate].term && length(report[j].log) >= since ->
			informed = informed | only(id[j])
		:: else
		fi
	}
	each(j) {
		if
		:: size(voters) > 2 || since <= report[candidate].known || includes(informed, voters) -> awaited = voters
		:: else -> awaited = voters | previous
		fi;
		if
		:: has(present, id[j]) && !diverges(j, candidate) &&
		   (report[j].health == SOUND || includes(present, awaited)) -> counted = counted | only(id[j])
		:: else
		fi
	}
}

inline decide(members) {
	logs = 0; untried = 0; present = 0;
	each(i) {
		readVoters(report[i].log); votersOf[i] = voters;
		readVoters(prefix(report[i].log, report[i].known)); lastChange[i] = since;
		logs = logs | (has(members, i) && report[i].health != EMPTY) << i;
		if
		:: has(logs, i) && report[i].health != DAMAGED -> untried = untried | only(i); present = present | only(id[i])
		:: else
		fi
	}

	/* The members try the logs from the newest one on. They pass over a log only if it lacks committed entries. */
	best = NONE;
	do
	:: untried == 0 -> break
	:: else ->
		candidate = NONE;
		each(i) { candidate = (has(untried, i) && (candidate == NONE || isNewer(i, candidate)) -> i : candidate) }
		isOutdated = false; isRefuted = false;
		each(i) {
			isOutdated = isOutdated || (has(logs, i) && outdates(i, candidate));
			isRefuted = isRefuted || (has(logs, i) && conflicts(i, candidate))
		}
		countVotes();
		if
		:: !isOutdated && isQuorum(counted, deciders(isSettled)) -> best = candidate; untried = 0
		:: else -> untried = (isRefuted -> untried ^ only(candidate) : 0)
		fi
	od;

	diverged = 0;
	each(i) { diverged = diverged | (best != NONE && has(logs, i) && diverges(i, best)) << i }
	skip
}
