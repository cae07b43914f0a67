/*
 * A model of the rule that at most one group of instances serves (docs/internals/one-group.md). `run` checks it.
 *
 * Each address has one machine, which is on one of two sides. A set of addresses is a bit mask. Instances on one side reach each other,
 * and packets between the sides are dropped. A link that drops packets in one direction carries no connection, so it separates two sides.
 * A port that is blocked in one direction still lets the other instance dial, so it does not.
 *
 * Time passes in ticks. Before each tick, the platform can make any changes, up to FAULTS in all. The model leaves out the seconds in
 * which a lease runs out, and takes a confirmed crash to be a graceful stop.
 */

#ifndef ADDRESSES
#define ADDRESSES 4
#endif
#ifndef FAULTS
#define FAULTS 4
#endif

/* The durations of `Arbiter`, in ticks. A cached answer lasts one tick. */
#define CONFIRMATION 1
#define GRACE 2
#ifdef NO_DELAY
#define RESUME_DELAY 1
#else
#define RESUME_DELAY 4
#endif

#define ALL ((1 << ADDRESSES) - 1)
#define BIT(i) (1 << (i))
#define HAS(set, i) (((set) & BIT(i)) != 0)
#define COUNT(set) (((set) & 1) + (((set) >> 1) & 1) + (((set) >> 2) & 1) + (((set) >> 3) & 1) + (((set) >> 4) & 1))
#define LOWEST(set) ((set) & (0 - (set)))
#define OLDER(age, limit) age = (age < (limit) -> age + 1 : age)
#define SIDE(i) (HAS(far, i) -> 1 : 0)
#define ANSWER(i) (lookups[SIDE(i)] == cached -> listedBefore : listed)
#define NO_SILENT_ADDRESS ((ANSWER(i) & ~GROUP(i)) == 0)
#define GROUP(i) (running & (HAS(far, i) -> far : ALL & ~far))

#ifdef BOTH_WIN_TIES
#define IS_MAJORITY(set) (2 * COUNT(voters[i] & (set)) >= COUNT(voters[i]))
#else
#define IS_MAJORITY(set) (2 * COUNT(voters[i] & (set)) + ((LOWEST(voters[i]) & (set)) != 0) > COUNT(voters[i]))
#endif

/* The platform. */
byte running, far, listed, listedBefore, faults;
/* What the name server of each side answers. An empty answer has the effect of a failure. */
mtype = { current, cached, failing }
mtype lookups[2] = current;

/* The instances. */
byte admitted, yielded, serving;
byte voters[ADDRESSES], absent[ADDRESSES], ended[ADDRESSES], knownEnded[ADDRESSES];
byte sinceWhole[ADDRESSES], sinceConfirmed[ADDRESSES], sinceLoss[ADDRESSES], claimedFor[ADDRESSES], previousGroup[ADDRESSES];

/* Scratch values, which are zero between steps. */
byte i, j, group, reached, answer, lost, wasServing;
bool isFresh, hasVotes;

inline forget(other) {
    voters[other] = 0;
    absent[other] = 0;
    ended[other] = 0;
    knownEnded[other] = 0;
    sinceWhole[other] = 0;
    sinceConfirmed[other] = 0;
    sinceLoss[other] = 0;
    claimedFor[other] = 0;
    previousGroup[other] = 0;
    admitted = admitted & ~BIT(other);
    yielded = yielded & ~BIT(other);
    serving = serving & ~BIT(other);
}

/* If the end is witnessed, the instances on the same side have evidence of it. */
inline end(other, isWitnessed) {
    running = running & ~BIT(other);
    forget(other);
    for (j : 0 .. ADDRESSES - 1) {
        ended[j] = ended[j] | ((voters[j] | absent[j]) & BIT(other));
        knownEnded[j] = knownEnded[j] | (isWitnessed && SIDE(j) == SIDE(other) -> ended[j] & BIT(other) : 0);
    }
    j = 0;
}

/* Sets `reached` to the members that answer `i`. A member that does not serve votes only for its own voters, and for those that serve. */
inline countVotes() {
    reached = GROUP(i) & ~ended[i];
#ifndef VOTE_FOR_ANYONE
    for (j : 0 .. ADDRESSES - 1) {
        reached = reached & ~(HAS(admitted & ~serving, j) && !HAS((voters[j] & ~ended[j]) | serving, i) -> BIT(j) : 0);
    }
#endif
    hasVotes = IS_MAJORITY(reached);
}

/* A new process at an address is evidence too. An instance that does not serve needs evidence about every member that it misses. */
inline dropEndedMembers() {
    group = GROUP(i);
    knownEnded[i] = knownEnded[i] | (ended[i] & group);
    if
#ifdef SHRINK_AS_MINORITY
    :: true ->
#else
    :: HAS(serving, i) || (voters[i] & ~group & ~knownEnded[i]) == 0 && NO_SILENT_ADDRESS ->
#endif
        voters[i] = voters[i] & ~knownEnded[i];
        absent[i] = absent[i] & ~knownEnded[i];
        ended[i] = ended[i] & ~knownEnded[i];
        knownEnded[i] = 0;
    :: else
    fi
}

#if defined(FIXED_LIST) && !defined(FOUND_ALONE)
/* Assumption: most instances of a fixed list do not start again together, out of reach of one that still serves. */
#define MAY_TRUST_ANSWER (serving == 0)
#else
/* Assumption: if a cluster is running, the answer that a new instance gets lists at least one of its members. */
#define MAY_TRUST_ANSWER (isFresh && HAS(answer, i) && (admitted == 0 || (admitted & answer) != 0))
#endif
#if defined(FOUND_ALONE)
#define MAY_FOUND true
#elif defined(FIXED_LIST) || defined(FOUND_BY_MAJORITY)
#define MAY_FOUND (2 * COUNT(answer & group) > COUNT(answer))
#else
#define MAY_FOUND ((answer & ~group) == 0)
#endif

inline admit() {
    if
    :: (serving & group) != 0 || ((admitted & group) == 0 && MAY_TRUST_ANSWER && MAY_FOUND) ->
        admitted = admitted | BIT(i);
        voters[i] = group;
    :: else
    fi
}

inline followDiscovery() {
    lost = voters[i] & (~group | ended[i]);
    /* Gossip tells of the members that the others have lost. */
    for (j : 0 .. ADDRESSES - 1) {
        absent[i] = absent[i] | (HAS(group, j) -> (voters[j] | absent[j]) & ~group & ~voters[i] & ~knownEnded[j] : 0);
    }
    if
    :: (previousGroup[i] & ~group) != 0 -> sinceLoss[i] = 0;
    :: else -> OLDER(sinceLoss[i], RESUME_DELAY);
    fi;
    previousGroup[i] = group;
    if
    :: HAS(serving, i) && isFresh && (answer & group) != 0 && sinceWhole[i] >= GRACE -> absent[i] = absent[i] & answer;
    :: else
    fi;
    if
    :: (lost | (absent[i] & ~group)) == 0 -> sinceWhole[i] = 0;
    :: else -> OLDER(sinceWhole[i], GRACE + 1);
    fi;
    countVotes();
    if
    :: hasVotes && isFresh && 2 * COUNT(answer & ~group) <= COUNT(answer) -> sinceConfirmed[i] = 0;
    :: else -> OLDER(sinceConfirmed[i], CONFIRMATION + 1);
    fi;
    if
#ifdef TIMEOUT
    :: lost != 0 -> OLDER(claimedFor[i], RESUME_DELAY);
#endif
    :: isFresh && HAS(answer, i) && 2 * COUNT(answer & group) > COUNT(answer) -> OLDER(claimedFor[i], RESUME_DELAY);
    :: else -> claimedFor[i] = 0;
    fi
}

inline decide() {
    if
#ifndef NO_YIELD
    :: sinceWhole[i] > GRACE && sinceConfirmed[i] > CONFIRMATION -> yielded = yielded | BIT(i);
#endif
    :: else -> yielded = yielded & ~(sinceWhole[i] == 0 && NO_SILENT_ADDRESS || (wasServing & group) != 0 -> BIT(i) : 0);
    fi;

    if
    :: hasVotes && !HAS(yielded, i) -> serving = serving | BIT(i);
    :: else ->
        if
        :: claimedFor[i] >= RESUME_DELAY && sinceLoss[i] >= RESUME_DELAY && (lost != 0 || hasVotes) ->
            absent[i] = absent[i] | lost;
            voters[i] = voters[i] & ~lost;
            yielded = yielded & ~BIT(i);
            serving = serving | BIT(i);
        :: !HAS(wasServing, i) && (wasServing & group) != 0 && sinceLoss[i] >= CONFIRMATION ->
            /* A serving member has admitted this instance, which serves again once discovery confirms it. */
            absent[i] = absent[i] | lost;
            voters[i] = (voters[i] & ~lost) | group;
            serving = serving & ~BIT(i);
        :: else -> serving = serving & ~BIT(i);
        fi
    fi
}

/* A serving instance counts the new members. It drops the lost ones if the members that serve are a majority. */
inline updateVoters() {
    group = GROUP(i);
    lost = voters[i] & (~group | ended[i]);
#ifdef DROP_WITHOUT_CONSENT
    reached = group & ~ended[i];
#else
    reached = serving & group & ~ended[i];
#endif
    if
    :: IS_MAJORITY(reached) ->
        absent[i] = absent[i] | lost;
        voters[i] = voters[i] & ~lost;
    :: else
    fi;
    absent[i] = absent[i] & ~group;
    voters[i] = voters[i] | group;
    ended[i] = ended[i] & ~group & (absent[i] | voters[i]);
    knownEnded[i] = knownEnded[i] & ended[i];
}

inline stepInstances() {
    for (i : 0 .. ADDRESSES - 1) {
        dropEndedMembers();
        countVotes();
        serving = serving & ~(hasVotes -> 0 : BIT(i));
    }
    wasServing = serving;
    for (i : 0 .. ADDRESSES - 1) {
        group = GROUP(i);
        answer = ANSWER(i);
        isFresh = lookups[SIDE(i)] != failing && answer != 0;
        if
        :: HAS(running & ~admitted, i) -> admit();
        :: else
        fi;
        if
        :: HAS(admitted, i) ->
            followDiscovery();
            decide();
        :: else
        fi
    }
    for (i : 0 .. ADDRESSES - 1) {
        if
        :: HAS(serving, i) -> updateVoters();
        :: else
        fi
    }
    listedBefore = listed;
    printf("STEP tick: running %d, admitted %d, yielded %d, serving %d\n", running, admitted, yielded, serving);
    i = 0;
    j = 0;
    group = 0;
    reached = 0;
    answer = 0;
    lost = 0;
    wasServing = 0;
    isFresh = false;
    hasVotes = false;
}

/* Assumption: a new instance stays listed until every member has heard of it. */
#define KNOWS(member, other) (!HAS(admitted, member) || HAS(voters[(member) % ADDRESSES] | absent[(member) % ADDRESSES], other))
#define IS_KNOWN_TO_ALL(other) (KNOWS(0, other) && KNOWS(1, other) && KNOWS(2, other) && KNOWS(3, other) && KNOWS(4, other))

inline change() {
    if
    :: !HAS(running, i) ->
        /* An instance starts on either side, and is listed. It may be a replacement, or a restart at the same address. */
        if
        :: far = far | BIT(i);
        :: far = far & ~BIT(i);
        fi;
        running = running | BIT(i);
        listed = listed | BIT(i);
    :: HAS(running, i) ->
        /* An instance stops, or its machine is lost. Its address stays listed. */
        if
        :: end(i, true);
        :: end(i, false);
        fi
    :: HAS(running, i) ->
        /* An instance is cut off, or is connected again. */
        far = far ^ BIT(i);
#ifndef FIXED_LIST
    :: HAS(listed, i) && (!HAS(running, i) || IS_KNOWN_TO_ALL(i)) ->
        /* Discovery drops an address, whether or not its instance runs. */
        listed = listed & ~BIT(i);
    :: i < 2 ->
        if
        :: lookups[i] = current;
        :: lookups[i] = cached;
        :: lookups[i] = failing;
        fi
#endif
    fi;
    i = 0;
    faults++;
    printf("STEP change: running %d, far %d, listed %d, lookups %e %e\n", running, far, listed, lookups[0], lookups[1]);
}

active proctype platform() {
    atomic {
        /* The instances start as one group, or not at all. A fixed list names every address. */
        select (i : 0 .. ADDRESSES);
        running = BIT(i) - 1;
#ifdef FIXED_LIST
        listed = ALL;
#else
        listed = running;
#endif
        listedBefore = listed;
        stepInstances();
    }
    do
    :: atomic {
        faults < FAULTS ->
        select (i : 0 .. ADDRESSES - 1);
        change();
    }
    :: d_step {
        stepInstances();
        assert((serving & far) == 0 || (serving & ~far) == 0);
    }
    od
}
