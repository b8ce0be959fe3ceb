/* SPDX-License-Identifier: Apache-2.0 */

/* The replicated log of docs/protocol/data.md, for daemons with disks.
 *
 * The model assumes the guarantees of the ring: its members deliver prefixes of one order, and have stored its number
 * before they report their logs. Any set of daemons can form a ring at any time, while the others continue in their
 * old rings. That covers partitions, pauses and restarts. No clock exists.
 *
 * bounds_test.go sets these bounds for a whole run:
 *
 *   N         daemons                   RINGS     rings after the first one
 *   VOTERS    first voters              EXCUSES   1: the known exceptions may lose commits
 *   UPDATES   updates of users          CHANGES   changes of the voters
 *   OUTAGES   losses of power           LOSSES    lost ring numbers
 *   DAMAGES   noticed losses of data    RESTORES  unnoticed ones: a directory is restored from a backup
 *   WIPES     wiped directories
 *
 * The entry that starts a term commits like an update, so a run without UPDATES has commits, too.
 */
#include "choice.pml"

hidden byte EXCUSES, UPDATES, CHANGES, OUTAGES, LOSSES, DAMAGES, RESTORES, WIPES;

/* The properties. Each one is asserted under its name. */
hidden byte noCommitIsLost;   /* without an excuse, commits agree, and each chosen log has them all (DATA-4, DATA-6) */
hidden byte noFalseAlarm;     /* without an excuse, no daemon reports a loss */
hidden byte lossIsReported;   /* a daemon that gives up an entry which it knows to be committed reports that (DATA-6) */
hidden byte votersStay;       /* the chosen log reverts no change of voters that a member knows as committed (DATA-28) */
#define check(property, condition) property = (condition); assert(property)

typedef Ring {
	int log;         /* the chosen log, and the entries that the ring has ordered */
	byte term;
	byte base;       /* the length up to the start of the term */
	byte committed;
	byte settled;    /* the position after an addition that the choice has found committed */
	byte torn;       /* the IDs whose disk was damaged after their acknowledgment; only excuses read it */
	byte acked[IDS] /* by ID: 1 + the acknowledged length; 0: no acknowledgment */
}

#define ALL (only(N) - 1) /* the set of all daemons */
#define WAITS (RINGS + 1) /* in place of a ring: the daemon has no quorum */
#define MARGIN (RINGS + 1) /* of a jump: more than the rings that a daemon can join without adopting a log */

/* Rings can have equal numbers. The later one then gets the lower term, which is the dangerous order. */
#define termOf(number, ring) ((number) * (RINGS + 1) + RINGS - (ring))
#define numberOf(term) ((term) / (RINGS + 1))

Ring rings[RINGS + 1];
byte ringOf[N];
Replica memory[N], disk[N];
byte promise[N]; /* the file "ring" */
byte jump[N];    /* the file "ring-jump" */

Replica backup[N];
byte backupPromise[N];
byte saved; /* the daemons with a backup */

int history;   /* the longest committed log; only the properties read it */
byte alone;    /* the IDs that have committed as the single voter since their backup */
bit isExcused; /* a fault has happened that may lose commits */
byte formed, updates, changes, outages, losses, damages, restores, wipes;
hidden byte r, isUsed, number, delivered, n, holders, quorum;

#define mine rings[ringOf[me]]
#define hasAdopted (ringOf[me] != WAITS && memory[me].term == mine.term)

inline excuse(condition) { isExcused = isExcused || (condition); history = (isExcused -> 0 : history) }

inline copy(to, from) { to.log = from.log; to.term = from.term; to.known = from.known; to.health = from.health }
inline erase(replica) { replica.log = 0; replica.term = 0; replica.known = 0; replica.health = EMPTY }

/* A ring without members cannot act again. Clearing it only saves states. */
inline clearRings() {
	for (r : 0 .. RINGS) {
		isUsed = false;
		each(i) { isUsed = isUsed || ringOf[i] == r }
		if
		:: !isUsed ->
			rings[r].log = 0; rings[r].term = 0; rings[r].base = 0; rings[r].committed = 0;
			rings[r].settled = 0; rings[r].torn = 0;
			for (i : 0 .. IDS - 1) { rings[r].acked[i] = 0 }
		:: else
		fi
	}
	skip
}

/* ---- A new ring ---- */

#define distrustsNumber(d) (jump[d] > 0 && numberOf(memory[d].term) <= jump[d])

inline choose(members) {
	each(i) {
		copy(report[i], memory[i]);
		report[i].health = max(report[i].health, (distrustsNumber(i) -> DOUBTFUL : SOUND))
	}
	decide(members);
	each(i) {
		if
		:: best != NONE && has(members, i) ->
			check(noCommitIsLost, agree(history, memory[best].log, length(history)));
			check(noFalseAlarm, !has(diverged, i) || isExcused);
			check(lossIsReported, has(diverged, i) || agree(memory[i].log, memory[best].log, memory[i].known));
			check(votersStay, votersOf[i] == votersOf[best] || agree(memory[i].log, memory[best].log, lastChange[i]))
		:: else
		fi
	}
}

inline form(members) {
	formed++; number = 0;
	each(i) { number = (has(members, i) -> max(number, promise[i] + 1) : number) }
	each(i) {
		if
		:: has(members, i) -> promise[i] = number; ringOf[i] = (best == NONE -> WAITS : formed)
		:: else
		fi
	}
	if
	:: best != NONE ->
		assert(termOf(number, formed) < 256);
		rings[formed].term = termOf(number, formed);
		rings[formed].log = extended(memory[best].log, termStart(formed));
		rings[formed].base = length(rings[formed].log);
		rings[formed].settled = (addsThird && isSettled -> since : 0)
	:: else
	fi;
	clearRings()
}

/* ---- Replication ---- */

inline findHolders(count) {
	holders = 0;
	for (i : 0 .. IDS - 1) { holders = holders | (mine.acked[i] > count) << i }
}

/* A member commits the entries that a quorum of its newest voters has acknowledged. It may have delivered any prefix
 * of the order. The model commits as early as any member could, and the daemons learn of it later, or never. */
inline commit() {
	for (delivered : mine.base .. length(mine.log)) {
		readVoters(prefix(mine.log, delivered));
		for (n : mine.committed + 1 .. delivered) {
			findHolders(n);
			quorum = deciders(max(mine.committed, mine.settled) >= since);
			if
			:: isQuorum(holders, quorum) ->
				mine.committed = n;
				alone = alone | (EXCUSES && size(quorum) == 1 -> quorum : 0);
				excuse(size(quorum) == 1 && (quorum & mine.torn) != 0)
			:: else
			fi
		}
	}
	n = (mine.committed < length(history) -> mine.committed : length(history));
	check(noCommitIsLost, agree(history, mine.log, n));
	history = (isExcused -> 0 : max(history, prefix(mine.log, mine.committed)))
}

inline acknowledge() { mine.acked[id[me]] = 1 + length(memory[me].log); commit() }

inline sync() {
	copy(disk[me], memory[me]);
	if
	:: hasAdopted -> acknowledge()
	:: else
	fi
}

/* While a loss of power can still happen, the sync is a step of its own. */
inline write() {
	if
	:: outages == OUTAGES -> sync()
	:: else
	fi
}

inline adopt() {
	if
	:: agree(memory[me].log, mine.log, memory[me].known) && memory[me].health != DAMAGED
	:: else -> memory[me].known = 0
	fi;
	memory[me].log = prefix(mine.log, mine.base); memory[me].term = mine.term; memory[me].health = SOUND
}

#define mayChange(offset) (offset < N && changes < CHANGES && hasAdopted)

/* Adds or removes a voter. The term must have started, the last change must be committed, and a quorum of the new
 * voters must hold the log. */
inline change(voter) {
	readVoters(mine.log); findHolders(mine.base);
	if
	:: mine.committed >= mine.base && mine.committed >= since && isQuorum(holders, voters ^ only(voter)) ->
		mine.log = extended(mine.log, toggle(voter)); changes++;
		commit()
	:: else
	fi
}

/* ---- Faults ---- */

inline restart() { copy(memory[me], disk[me]); ringOf[me] = WAITS; clearRings() }

inline backUp() {
	copy(backup[me], disk[me]); saved = saved | only(me); alone = alone & ~only(id[me]);
	backupPromise[me] = (restores < RESTORES -> promise[me] : 0)
}

inline dropBackup() { erase(backup[me]); backup[me].health = 0; backupPromise[me] = 0; saved = saved & ~only(me) }

inline revert(newHealth) {
	copy(disk[me], backup[me]); disk[me].health = max(backup[me].health, newHealth);
	dropBackup(); restart()
}

/* A single voter has the only copy of its commits, and continues alone with whichever log it has. */
inline damage(newHealth) {
	damages++;
	for (r : 0 .. RINGS) { rings[r].torn = rings[r].torn | (EXCUSES && rings[r].acked[id[me]] > 0) << id[me] }
	readVoters(backup[me].log);
	excuse(EXCUSES && (has(alone, id[me]) || voters == only(id[me]) || damages > 1));
	revert(newHealth)
}

inline restore(raise) { restores++; excuse(true); promise[me] = backupPromise[me] + raise; revert(SOUND) }

/* The new directory has a new ID, so a backup of the old one is not its own. */
inline wipe() {
	erase(disk[me]); id[me] = N + wipes; promise[me] = 0; jump[me] = 0; wipes++;
	dropBackup(); restart()
}

inline loseNumber() {
	losses++;
	readVoters(disk[me].log); excuse(EXCUSES && losses > 1 && voters == only(id[me]));
	jump[me] = max(numberOf(disk[me].term), jump[me]) + MARGIN;
	promise[me] = jump[me];
	restart()
}

proctype daemon(byte me) {
end:	do
	:: d_step { ringOf[me] != WAITS && !hasAdopted -> adopt(); write() }
	:: d_step { hasAdopted && memory[me].log != mine.log -> /* delivers an entry */
		memory[me].log = prefix(mine.log, length(memory[me].log) + 1); write() }
	:: d_step { hasAdopted && memory[me].known < mine.committed && exceeds(memory[me].log, memory[me].known) ->
		memory[me].known = max(memory[me].known + 1, mine.base); write() } /* learns of a commit */
	:: d_step { memory[me].log != disk[me].log || memory[me].known != disk[me].known -> sync() }
	:: d_step { updates < UPDATES && hasAdopted -> updates++; mine.log = extended(mine.log, UPDATE) }
	:: d_step { mayChange(0) -> change(id[me]) }
	:: d_step { mayChange(1) -> change((me + 1) % N) }
	:: d_step { mayChange(2) -> change((me + 2) % N) }
	:: d_step { mayChange(3) -> change((me + 3) % N) }
	:: d_step { mayChange(4) -> change((me + 4) % N) }

	:: d_step { outages < OUTAGES -> outages++; restart() }
	:: d_step { outages < OUTAGES && memory[me].log != disk[me].log -> /* tears the last record */
		outages++; disk[me].health = max(disk[me].health, DOUBTFUL); restart() }
	:: d_step { losses < LOSSES && formed < RINGS -> loseNumber() } /* only a later ring can get too low a number */
	:: d_step { wipes < WIPES -> wipe() }
	:: d_step { !has(saved, me) && size(saved) + damages + restores < DAMAGES + RESTORES -> backUp() }
	:: d_step { has(saved, me) && damages < DAMAGES -> damage(DOUBTFUL) }
	:: d_step { has(saved, me) && damages < DAMAGES -> backup[me].term = disk[me].term; damage(DAMAGED) }
	:: d_step { has(saved, me) && restores < RESTORES -> restore(0) }
	:: d_step { has(saved, me) && restores < RESTORES -> restore(MARGIN) } /* restarts raise its ring number */
	od
}

/* After the last ring, the model still checks the choice that each further ring would make. */
proctype network() {
	byte set;
end:	do
	:: atomic { formed < RINGS -> select(set : 1 .. ALL); d_step { choose(set); form(set); set = 0 } }
	:: d_step { formed == RINGS -> for (set : 1 .. ALL) { choose(set) }; set = 0 }
	od
}

/* The cluster has bootstrapped, and all daemons hold its empty log. */
init {
	atomic {
		readBound(VOTERS); readBound(EXCUSES); readBound(UPDATES); readBound(CHANGES); readBound(OUTAGES);
		readBound(LOSSES); readBound(DAMAGES); readBound(RESTORES); readBound(WIPES);
		assert(RINGS + UPDATES + CHANGES <= 6 && N + WIPES <= IDS); /* the limits of the encoding */
		each(i) { id[i] = i; rings[0].acked[i] = 1; run daemon(i) }
		run network()
	}
}
