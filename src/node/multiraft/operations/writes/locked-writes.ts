/**
 * Writes that had no effect because a transaction had locked their key. They are proposed again once the key is
 * unlocked.
 *
 * Invariant: the rest of a key's batch is released or given up as a whole, in its order.
 */
import type { Clock } from '../../../../base/index.js';
import {
  type CommandBatch,
  decodeTransactionStep,
  keysOfStep,
  OperationKind,
  type SessionReference,
} from '../../../../protocol/wire/index.js';
import type { StateMachine } from '../../../../storage/state-machine/index.js';
import type { RaftGroup } from '../../groups/group.js';
import type { LockedWrite, PendingNodeOperation } from '../../groups/pending.js';

/**
 * After this wait the write is refused and the client retries. A transaction that holds a lock so long is waiting for
 * an unreachable shard.
 */
const maxWaitMs = 1000;

const noSession: SessionReference = { clientId: '', ackedBelow: 0 };

/**
 * The write is command number `commandIndex` of the applied entry `batch`. `previous` is the command before it, if that waits too.
 */
export function createLockedWrite(
  pendingOp: PendingNodeOperation,
  batch: CommandBatch,
  commandIndex: number,
  clock: Clock,
  previous?: LockedWrite,
): LockedWrite {
  const { operation } = pendingOp;
  const session = batch.sessions[(batch.commands[commandIndex]?.session ?? 0) - 1] ?? noSession;
  if (operation.predecessor) {
    if (previous !== undefined) return { pendingOp, session, keys: previous.keys, deadlineMs: previous.deadlineMs };
    // The predecessor was decided, so this write now starts the batch.
    operation.predecessor = 0;
  }
  const keys =
    operation.kind === OperationKind.Transaction ? keysOfStep(decodeTransactionStep(operation.value)) : [operation];
  return { pendingOp, session, keys, deadlineMs: clock.nowMs() + maxWaitMs };
}

function takeMatching(group: RaftGroup, matches: (write: LockedWrite) => boolean): readonly LockedWrite[] {
  const matchingWrites = group.lockedWrites.filter(matches);
  if (matchingWrites.length > 0) group.lockedWrites = group.lockedWrites.filter((write) => !matches(write));
  return matchingWrites;
}

/** Removes and returns the group's waiting writes whose keys are all unlocked. */
export function takeUnlocked(group: RaftGroup, store: Pick<StateMachine, 'transactionsIn'>): readonly LockedWrite[] {
  const table = store.transactionsIn(group.shardId);
  return takeMatching(group, ({ keys }) => keys.every((keyName) => table.lockOf(keyName) === undefined));
}

/** Removes and returns the writes that have timed out. */
export const takeTimedOut = (group: RaftGroup, nowMs: number): readonly LockedWrite[] =>
  takeMatching(group, ({ deadlineMs }) => deadlineMs <= nowMs);
