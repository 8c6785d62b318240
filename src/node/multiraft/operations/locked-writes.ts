/**
 * Writes that had no effect because a transaction had locked their key. They are proposed again once the key is
 * unlocked.
 *
 * Invariant: the rest of a key's batch is released or given up as a whole, in its order.
 */
import type { Clock } from '../../../base/index.js';
import {
  type CommandBatch,
  decodeStep,
  keysOfStep,
  OperationKind,
  type SessionReference,
} from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { LockedWrite, PendingOperation } from '../groups/pending.js';

/**
 * After this wait the write is refused and the client retries. A transaction that holds a lock so long is waiting for
 * an unreachable shard.
 */
const maxWaitMs = 1000;

const nobody: SessionReference = { clientId: '', ackedBelow: 0 };

/**
 * The write is command number `at` of the applied entry `batch`. `previous` is the command before it, if that waits too.
 */
export function lockedWrite(
  pending: PendingOperation,
  batch: CommandBatch,
  at: number,
  clock: Clock,
  previous?: LockedWrite,
): LockedWrite {
  const { operation } = pending;
  const session = batch.sessions[(batch.commands[at]?.session ?? 0) - 1] ?? nobody;
  if (operation.predecessor) {
    if (previous !== undefined) return { pending, session, keys: previous.keys, givenUpMs: previous.givenUpMs };
    // The predecessor was decided, so this write now starts the batch.
    operation.predecessor = 0;
  }
  const keys = operation.kind === OperationKind.Transaction ? keysOfStep(decodeStep(operation.value)) : [operation];
  return { pending, session, keys, givenUpMs: clock.nowMs() + maxWaitMs };
}

function take(group: Group, isTaken: (write: LockedWrite) => boolean): readonly LockedWrite[] {
  const taken = group.lockedWrites.filter(isTaken);
  if (taken.length > 0) group.lockedWrites = group.lockedWrites.filter((write) => !isTaken(write));
  return taken;
}

/** Removes and returns the group's waiting writes whose keys are all unlocked. */
export function takeFree(group: Group, store: Pick<StateMachine, 'transactionsIn'>): readonly LockedWrite[] {
  const table = store.transactionsIn(group.shardId);
  return take(group, ({ keys }) => keys.every((name) => table.lockOf(name) === undefined));
}

/** Removes and returns the writes that have timed out. */
export const takeGivenUp = (group: Group, nowMs: number): readonly LockedWrite[] =>
  take(group, ({ givenUpMs }) => givenUpMs <= nowMs);
