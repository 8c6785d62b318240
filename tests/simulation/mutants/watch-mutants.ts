/** Mutants of watches, some modelled on bugs of other systems; see `mutants.ts`. */

import { LongPollCohort } from '../../../src/client/api/watch/cohort.js';
import { WatchedReplicas } from '../../../src/node/leaderless/watching/watched-replicas.js';
import { Backfill } from '../../../src/node/watch/sharded/backfill.js';
import { WatchCursor } from '../../../src/node/watch/sharded/cursor.js';
import { StreamReceiver } from '../../../src/protocol/wire/index.js';
import { ShardedWriter } from '../../../src/storage/state-machine/commands/writers/sharded-writer.js';
import { ChangeRing, type ChangeRingEntry, StateMachine } from '../../../src/storage/state-machine/index.js';
import type { ShardState } from '../../../src/storage/state-machine/shards/shard-state.js';

/** A response has the final token although more events remain (etcd#15220). */
function progressBeforeEvents(): void {
  const { buildResult } = WatchCursor.prototype;
  WatchCursor.prototype.buildResult = function (isCaughtUp) {
    if (this.backfillProgress !== undefined) this.switchToLiveChanges(this.backfillProgress.targets);
    return buildResult.call(this, isCaughtUp);
  };
}

/** The first deletion after the watcher's revision is omitted (etcd#18089). */
function deletionAtTheEdge(): void {
  const { removalsSince } = StateMachine.prototype;
  StateMachine.prototype.removalsSince = function (this: StateMachine, shardId, revision, count) {
    return removalsSince.call(this, shardId, revision + 1, count);
  };
}

/** Changes made during a full scan count as delivered. */
function tokenFromTheScansEnd(): void {
  const readKeys = Backfill.prototype['readKeys'];
  Backfill.prototype['readKeys'] = async function () {
    const isComplete = await readKeys.call(this);
    const cursor = this['cursor'];
    if (isComplete)
      for (const [shardIndex, { revision }] of cursor.shards.entries()) cursor.advance(shardIndex, revision);
    return isComplete;
  };
}

/** Expired keys are removed without an event. */
function expiryWithoutRevision(): void {
  ShardedWriter.prototype.expire = function (this: ShardedWriter, shard: ShardState, keyName) {
    this['records'].deleteRecord(shard, keyName);
    return 0;
  };
}

/** The revisions that a snapshot skipped are treated as having no changes. */
function ringKeptOverSnapshot(): void {
  const { changesSince } = ChangeRing.prototype;
  ChangeRing.prototype.changesSince = function (this: ChangeRing, head, revision, ...filterArgs) {
    let changes: Iterable<ChangeRingEntry> | undefined;
    for (let from = revision; changes === undefined; from++)
      changes = changesSince.call(this, head, from, ...filterArgs);
    return changes;
  };
}

/** Changes that a leaderless replica has forgotten are treated as never made. */
function gapTakenForNothing(): void {
  const { read } = WatchedReplicas.prototype;
  WatchedReplicas.prototype.read = async function (this: WatchedReplicas, ...args) {
    const result = await read.call(this, ...args);
    return { ...result, shards: result.shards.map((shard) => ({ ...shard, needsFullListing: false })) };
  };
}

/** A pushed response is used although the one before it was lost. */
function streamGapIgnored(): void {
  const { accept } = StreamReceiver.prototype;
  StreamReceiver.prototype.accept = function (this: StreamReceiver, mark) {
    accept.call(this, mark);
    return true;
  };
}

/** A client does not compare the pages that it has received with the heartbeat's count. */
function lostLastPageUnnoticed(): void {
  const { onHeartbeat } = LongPollCohort.prototype;
  LongPollCohort.prototype.onHeartbeat = function (this: LongPollCohort<never>, node, waiting) {
    onHeartbeat.call(this, node, waiting);
  };
}

export const watchMutants = {
  'progress-before-events': progressBeforeEvents,
  'deletion-at-the-edge': deletionAtTheEdge,
  'token-from-the-scans-end': tokenFromTheScansEnd,
  'expiry-without-revision': expiryWithoutRevision,
  'ring-kept-over-snapshot': ringKeptOverSnapshot,
  'gap-taken-for-nothing': gapTakenForNothing,
  'stream-gap-ignored': streamGapIgnored,
  'lost-last-page-unnoticed': lostLastPageUnnoticed,
} as const;
