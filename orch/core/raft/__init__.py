"""Raft consensus: leader election and log replication, as a pure state machine.

The package maintains an ordered log that is identical on every server. A committed entry is never lost or replaced
while a quorum of voters keeps its disks. The package also tracks the leader, the voters and the non-voters (learners).

It has no disk, clock or network, and does not interpret entries. Time arrives as `tick()`, peers are integers, and
randomness is an injected function. The caller (the "shell") performs every effect, in the order that `Ready` specifies:

    while ready := core.ready():
        save(ready.snapshot, ready.entries, ready.hard_state)   # durable when `ready.must_sync`
        send(ready.messages)                                    # never before the save has returned
        apply(ready.committed)                                  # each entry once, in order
        core.advance(ready)

Safety depends on this order: a vote or an acknowledgement sent before it is persisted could be given twice after a
crash. A server that cannot persist must stop rather than continue from memory.

The rules are Raft's, with the refinements of its authors and of etcd:

- An entry of an older term is never committed by counting replicas, only along with an entry of the leader's term.
- A server becomes leader only in a term that it has persisted. Otherwise it could win the same term twice.
- Only one membership change is pending at a time, and it takes effect when it is applied. Changing more than one voter
  requires joint consensus, in which both quorums must agree.
- A server runs a pre-vote before it raises its term, and a leader without quorum contact for an election timeout steps
  down (check-quorum), so a partitioned server does not disrupt the cluster.
- A follower is first probed with one append at a time, then receives pipelined appends within count and byte limits. It
  gets a snapshot when the entries that it needs have been compacted.
- A request that cannot be accepted is rejected with a value (`Rejection`), never with an exception.

Reading order: `messages` (the types), `core` (the shell's interface), `member` (terms, votes), `following`, `leader`,
then `log`, `progress`, `quorum`, `membership`, `reads` and `outbox`. `config` has every limit.
`disk_speed` tells the shell when a leader should transfer its leadership.

The shell has two further duties. It may stop a removed server only after an entry proposed later than the change is
committed: until then the peers may not have learned of the removal, and may need that server's vote. And a server that
lost its disk must rejoin under a new ID, because under the old ID it could vote twice.

orch has its own Raft because no library for Python was both maintained and trustworthy. This implementation agrees with
etcd's test scripts for the modes that it has, and runs in a simulator (`sim/`).
"""
