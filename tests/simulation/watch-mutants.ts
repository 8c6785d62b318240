/** Mutants of watches, some modelled on bugs of other systems; see `mutants.ts`. */

import { Cohort } from '../../src/client/api/cohort.js';
import { WatchedReplicas } from '../../src/node/leaderless/watching/watched-replicas.js';
import { Backfill } from '../../src/node/watch/backfill.js';
import { Cursor } from '../../src/node/watch/cursor.js';
import { StreamReceiver } from '../../src/protocol/wire/index.js';
import { KeyWriter } from '../../src/storage/state-machine/commands/key-writer.js';
import { type Change, ChangeRing, StateMachine } from '../../src/storage/state-machine/index.js';
import type { ShardState } from '../../src/storage/state-machine/shards/shard-state.js';

/** A response has the final token although more events remain (etcd#15220). */
function progressBeforeEvents(): void {
  const { told } = Cursor.prototype;
  Cursor.prototype.told = function (isCaughtUp) {
    if (this.reading !== undefined) this.startLive(this.reading.targets);
    return told.call(this, isCaughtUp);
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
    const isWhole = await readKeys.call(this);
    const cursor = this['cursor'];
    if (isWhole) for (const [at, { revision }] of cursor.shards.entries()) cursor.advance(at, revision);
    return isWhole;
  };
}

/** Expired keys are removed without an event. */
function expiryWithoutRevision(): void {
  KeyWriter.prototype.expire = function (this: KeyWriter, shard: ShardState, of) {
    this.forget(shard, of);
    return 0;
  };
}

/** The revisions that a snapshot skipped are treated as having no changes. */
function ringKeptOverSnapshot(): void {
  const { since } = ChangeRing.prototype;
  ChangeRing.prototype.since = function (this: ChangeRing, head, revision, ...wanted) {
    let known: Iterable<Change> | undefined;
    for (let from = revision; known === undefined; from++) known = since.call(this, head, from, ...wanted);
    return known;
  };
}

/** Changes that a leaderless replica has forgotten are treated as never made. */
function gapTakenForNothing(): void {
  const { find } = WatchedReplicas.prototype;
  WatchedReplicas.prototype.find = async function (this: WatchedReplicas, ...asked) {
    const found = await find.call(this, ...asked);
    return { ...found, shards: found.shards.map((shard) => ({ ...shard, isForgotten: false })) };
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
  const { hear } = Cohort.prototype;
  Cohort.prototype.hear = function (this: Cohort<never>, node, waiting) {
    hear.call(this, node, waiting);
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
