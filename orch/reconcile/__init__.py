"""The reconcilers: they compare a job's desired state with its allocations, and return the changes that are due.

The changes are allocations to place, stop, update or mark, and follow-up evaluations. The reconcilers choose no node
(`core/scheduling/` does) and write nothing; the same input always gives the same result. `reconcile_cluster` handles
service and batch jobs, which want a number of allocations anywhere. `reconcile_nodes` handles system and sysbatch jobs,
which want an allocation on every node.

Rollouts admit, and repair fills
--------------------------------
A slot is a name index, or a node for a system job. A rollout only admits slots to the current version
(`admission.py`, for all job types). Repair fills every empty slot, whatever emptied the slot: with the current version
if the slot is admitted and the deployment has not failed, and otherwise with the stable version.

A count is no release: versions that differ only in counts share one deployment and its verdict (`continuation.py`).
A group whose content has failed is left out of later deployments until that content changes (`history.py`).

Requests wait for an endpoint's slots, so the release of a sleeping endpoint starts as a canary, and the stable version
fills the slots that scaling adds (`GroupHistory.follows_sleep`).

Writes are visible
------------------
Every call shows what it changes, and `tests/tidy/test_mutation.py` enforces that:

- Values are frozen, and no module keeps state. A step that narrows a set returns the rest: `kept = stop_surplus(...)`.
- Decisions about allocations are written to one ledger for each group, `Changes`. Steps receive the ledger as `into=`
  and cannot read it. The function that creates a ledger only passes it on, and finally calls `freeze`.
- So `=` names a new value, `into=` writes, and any other argument is only read. `grep -rn "into=" orch/reconcile` lists
  every call that writes outside its own local variables. The deployment is a value too, which steps return.
- The input is data, without functions. `freeze` decides nothing, and the scheduler only copies the result into its plan.
- A group's `Admission` is built once in a pass, by `admission_of`, so no answer depends on where a step asks.

What the scheduler adds
-----------------------
The reconcilers cannot know what fits. Before the pass, the scheduler checks the nodes of the outdated allocations
that `candidates.py` names, and passes the answers as `NeededUpdates`. A system job's nodes are checked after its stops,
and `system_updates.py` takes those answers.

Other decisions are conditional. A placement needs a node. A `Replacement` stops its allocation only if the successor
finds a node, and a `Standby` only gets the turns that others leave unused. In a system job the scheduler also finds how
many replacements the admission lets through, and whether a node loses its slot to the new version's constraints.

The scheduler stops no running allocation of the job that the ledger leaves alone. It reports what has become of the
decisions, and `counts.py` derives the counts that users see.

The steps for one task group (`cluster.reconcile_group`)
--------------------------------------------------------
1. Classify each allocation by an ordered table of rules (`alloc_status.py`, `classify.py`). Failed allocations are
   rescheduled now or later (`reschedule.py`, `followups.py`). When a node reconnects, either the original allocation or
   its replacement is stopped (`reconnect.py`). Finished batch work passes to a new version (`finished.py`).
   A stopped allocation is lost once its node will never report the exit (`stopped.py`).
2. Scale down: stop bad copies, then the highest name index (`surplus.py`, `names.py`). A bad copy below the count is
   repaired in its slot, and a good copy beyond the count stays until that repair runs (`indexes.py`).
3. Admit: find the outdated allocations (`updates.py`), and start canaries if the job asks for them (`placements.py`).
   The group's history and that decision make the admission.
4. Fill the empty slots (`repair.py`). Update outdated allocations in place, or by replacement if their tasks must
   restart or their index is beyond the count (`placements.py`). Migrate the allocations that must leave their node.
   Drop the placements that exceed the count. A map or an array fills only the slots of its `WorkerLimit`.
5. Account to the deployment: what it must wait for, and whether the group is done (`progress.py`). After the
   last group, the updates in place join the deployment (`in_place.py`).

System jobs use `node.py`, `node_rules.py` and `system_rollout.py`, and gangs use `gang.py`. A batch job's
`max_parallel` spans its groups, so `limit.py` applies it last, with a new ledger for each group. Read `view.py` (the
input) and `changes.py` (the result) first, then `cluster.py` from the top.

Surprising rules
----------------
These match Nomad, whose recorded results `tests/vectors/` replays:

- An unknown allocation is not terminal: its node is disconnected and may reconnect. It does not count for scaling down
  until its substitute is due.
- A failed allocation on a lost node follows the reschedule policy; only running allocations become lost.
- A draining node keeps each allocation until the drainer marks it for migration.
- An allocation follows the policies of the job version that it runs. Only the reconnect strategy is the current one.
- A canary on a disconnected node does not count as a canary in that pass, so another canary is placed.

Deliberate differences from Nomad (`mistakes.py` and `guarantees.py` in `tests/vectors/reconcile/` have its rules):

- Where Nomad breaks a guarantee of `docs/reference/guarantees.md`, the guarantee wins.
- Scaling down first stops allocations with duplicate names (`surplus.stop_surplus`).
- A deployment waits for at most `count` allocations and replaces at most `count` at once, even when unknown allocations
  exceed the count (`progress.advance_rollout`, `placements.update_turns`).

Each step and its name in Nomad
-------------------------------
A step reads its parameters. It writes through the listed methods of the ledger, and through its return value.

  Nomad | here | reads | writes
  Compute | cluster.reconcile_cluster | view explain | -
  computeGroup | cluster.reconcile_group | view rollout explain | -
  cancelUnneededServiceDeployments | rollout.open_rollout | job deployment | -
  updateNonTerminalAllocsToLost | stopped.lose_stopped | allocs view | mark_lost
  filterServerTerminalAllocs | alloc_status.drop_stopped | allocs view | -
  handleStop | cluster.stop_all | allocs view | stop count_stopped
  filterOldTerminalAllocs | alloc_status.ignore_old_results | allocs view | update_in_place ignore stop
  cancelUnneededCanaries | alloc_status.cancel_unneeded_canaries | allocs view rollout | stop give_up
  filterByTainted | classify.classify | allocs view | -
  filterByRescheduleable | reschedule.split_reschedulable | allocs view is_disconnecting | -
  computeReconnecting | alloc_status.reconcile_reconnecting | classified reconnecting allocs view | mark_returned stop
  reconcileReconnecting | reconnect.decide_reconnects | reconnecting present view | -
  appendReconnectingUpdates | reconnect.reconnecting_updates | back view | -
  computeDisconnecting | alloc_status.reconcile_disconnecting | classified view | follow_up count_reschedules
  appendUnknownDisconnectingUpdates | alloc_status.disconnecting_updates | allocs followup_of now | -
  createTimeoutLaterEvals | followups.plan_timeouts | dues view | -
  createLaterEvals | followups.plan_reschedules | dues view trigger | -
  createRescheduleLaterEvals | alloc_status.reschedule_later | classified allocs view | follow_up count_reschedules annotate
  initializeDeploymentState | rollout.progress_of | group rollout | -
  computeStop | surplus.stop_surplus | classified canaries view history stored | stop
  computeUpdates | placements.find_updates | kept classified view job | -
  computeUpdates | placements.update_slots | updates kept repairs admission | update_in_place ignore
  requiresCanaries | placements.needs_canaries | history progress canaries destructive | -
  computeCanaries | placements.place_canaries | group canaries destructive kept rollout | place_canaries
  computeUnderProvisionedBy | placements.update_turns | admission kept | -
  computePlacements | repair.find_missing | count kept classified admission window | -
  placeAllocs | repair.fill_slots | missing kept classified admission | place stop
  computeDestructiveUpdates | placements.replace_outdated | updates group turns empty | replace stand_by
  computeMigrations | repair.migrate | migrating view admission | migrate
  computeGroup | repair.drop_excess | admission | limit_placements
  createDeployment | rollout.joined | view progress present rollout is_updating | -
  isDeploymentComplete | rollout.is_group_complete | group rollout | -
  setDeploymentStatusAndUpdates | rollout.close_rollout | rollout job is_complete | -
  tasksUpdated | updates.tasks_updated | new_job old_job group | -
  NodeReconciler.Compute | node.reconcile_nodes | view explain | -
  computeForNode | node_rules.judge | system | -
  computeForNode | node.find_gaps | system concerned | -
  computeForNode | node.fill_gaps | gaps group admissions | place
  computeForNode | node.record_outcome | outcome allocs system is_canary | stop migrate give_up mark_unknown mark_returned replace ignore
  NodeReconciler.createDeployment | system_rollout.join_rollout | system places outdated rollout | -
"""  # noqa: E501

from orch.reconcile.cluster import reconcile_cluster
from orch.reconcile.node import reconcile_nodes

__all__ = ["reconcile_cluster", "reconcile_nodes"]
