/**
 * Reads at levels `one` and `quorum`, which any replica answers from its applied state, whether or not it leads.
 *
 * Invariants:
 * 1. A response shows only committed entries, and a state between its `appliedIndex` and its `shownIndex`. With a
 *    single index for both bounds, a quorum read would prove too much or a session could go back in time. A key locked
 *    by a transaction that may have committed can be older than what a session has seen.
 * 2. At level `quorum`, `touchedIndex` covers every unapplied entry in this replica's log, committed or not. From a
 *    majority of responses, a client can therefore tell whether it has seen the newest acknowledged write
 *    (docs/internals/consistency.md, "Reads"; src/client/routing/quorum-proof.ts).
 * 3. A replica serves no reads while its state is being replaced, or while it is damaged and other replicas can serve
 *    them.
 */
import { type Clock, mapKey } from '../../../base/index.js';
import type { Bus, LargeResponses, ResponseTurn } from '../../../protocol/transport/index.js';
import {
  type Command,
  CommandKind,
  ConsistencyLevel,
  decodeCommandBatch,
  decodeStep,
  type KeyName,
  keysOfPage,
  keysOfStep,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../../protocol/wire/index.js';
import { type Entry, EntryType } from '../../../raft/index.js';
import type { ReadValue, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { PendingOperation } from '../groups/pending.js';
import type { BucketQuotas } from '../quotas/bucket-quotas.js';
import { mayHide } from '../transactions/lock-resolver.js';
import type { Answers } from './answers.js';
import { largeValueBytes } from './result-outbox.js';
import {
  busyResult,
  damagedReadWords,
  elsewhereResult,
  errorResult,
  readKeyOf,
  readNow,
  readResult,
  replacedResult,
} from './results.js';

export type LocalReplicaReadsParts = {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly clock: Clock;
  readonly store: StateMachine;
  readonly largeAnswers: LargeResponses;
  readonly answers: Pick<Answers, 'answer'>;
  readonly groups: RaftGroups;
  readonly bounds?: Pick<BucketQuotas, 'noteRead'>;
};

/** The `touchedIndex` of a locked key. The transaction's outcome will appear in a future entry. */
const undecidedIndex = 2 ** 48 - 1;

/** Combines a bucket and a key into one string. */
const nameOf = (bucketId: number, key: Buffer): string => `${bucketId} ${mapKey(key)}`;

export class LocalReplicaReads {
  /** Caches the keys that each entry touches. */
  private readonly touched = new WeakMap<Entry, ReadonlySet<string>>();

  constructor(private readonly parts: LocalReplicaReadsParts) {}

  /** Returns true if the operation was or will be answered, and false if it needs confirmation by the leader. */
  serve(group: Group, pending: PendingOperation, turn?: ResponseTurn): boolean {
    const isInTurn = turn !== undefined;
    const { clock, store, answers } = this.parts;
    const { operation } = pending;
    const { requestId, level } = operation;
    if (!group.isReadable) {
      const why = group.isStoodInFor ? 'is damaged' : 'is still catching up';
      answers.answer(
        pending,
        errorResult(requestId, 'BUSY', `this replica ${why}; retry, so that another replica can serve the read`),
      );
      return true;
    }
    if (store.places.hasLost(group.shardId, operation.key)) {
      answers.answer(pending, elsewhereResult(requestId), isInTurn);
      return true;
    }
    const isHidden = mayHide(store.transactionsIn(group.shardId).lockOf(operation));
    const { appliedIndex } = group.raft;
    const ageMs = group.raft.dataAgeMs(clock.nowMs());
    if (level === ConsistencyLevel.One) {
      // A locked key is not served to a session that has used this shard, because that session may already have seen
      // the transaction's outcome.
      if (appliedIndex < operation.atLeastIndex || (isHidden && operation.atLeastIndex > 0)) {
        // The session's `atLeastIndex` may come from the other half of a split, and this shard may never reach it. The
        // leader has all the data anyway.
        if (group.raft.isLeader && store.places.positionOf(group.shardId).keptArc !== undefined) return false;
        // `atLeastIndex` may also come from a history that was rolled back. The leader confirms its leadership and
        // answers.
        if (group.raft.isLeader && operation.atLeastIndex > group.raft.lastIndex) return false;
        answers.answer(
          pending,
          errorResult(requestId, 'BUSY', 'this replica is behind what the client has already seen; retry shortly'),
        );
        return true;
      }
      if (operation.maxStalenessMs > 0 && (ageMs === undefined || ageMs > operation.maxStalenessMs)) {
        // A leader can confirm that its data is current.
        if (group.raft.isLeader) return false;
        const age = ageMs === undefined ? 'of unknown age' : `up to ${Math.ceil(ageMs)} ms old`;
        answers.answer(
          pending,
          errorResult(
            requestId,
            'TOO_STALE',
            `the data of this replica is ${age}; raise the maximum staleness, or retry when the shard has a leader`,
          ),
        );
        return true;
      }
    }
    const facts = this.factsOf(group, operation, ageMs, isHidden);
    const hit = readNow(store, operation, clock.wallMs(), isInTurn ? undefined : largeValueBytes);
    if (typeof hit === 'number') {
      this.serveInTurn(group, pending, hit);
      return true;
    }
    if (hit !== undefined) {
      this.parts.bounds?.noteRead(group, operation, hit.value);
      answers.answer(pending, { ...readResult(operation, hit.value, level, appliedIndex), ...facts }, isInTurn);
      return true;
    }
    const { installations } = group;
    this.lookUp(group, pending, turn, (error, value) => {
      if (store.places.hasLost(group.shardId, operation.key)) answers.answer(pending, elsewhereResult(requestId));
      else if (error === undefined && (!group.isReadable || group.installations !== installations)) {
        answers.answer(pending, replacedResult(requestId), isInTurn);
      } else if (error === undefined) {
        this.parts.bounds?.noteRead(group, operation, value);
        const shownIndex = group.raft.appliedIndex;
        answers.answer(
          pending,
          { ...readResult(operation, value, level, appliedIndex), ...facts, shownIndex },
          isInTurn,
        );
      } else
        answers.answer(pending, errorResult(requestId, group.hasStandIn ? 'BUSY' : 'CORRUPT', damagedReadWords(error)));
      // This response is produced outside a turn, so a turn is needed to send it.
      this.parts.groups.schedule();
    });
    return true;
  }

  /**
   * Looks up the value. `turn` is set once the read has reached the front of the queue of large responses. Without it,
   * a large value does not reach `done`: the read is queued, and served again when it can be sent.
   */
  private lookUp(
    group: Group,
    pending: PendingOperation,
    turn: ResponseTurn | undefined,
    done: (damage: Error | undefined, value: ReadValue) => void,
  ): void {
    const { bus, clock, store } = this.parts;
    const keys = [readKeyOf(pending.operation, bus.maxPayloadBytes)];
    const onSent = turn?.hold();
    let largeBytes: number | undefined;
    const onSkipped = (_: number, bytes: number): void => {
      largeBytes = bytes;
    };
    const onFound = (damage: Error | undefined, [value]: readonly ReadValue[]): void => {
      if (largeBytes === undefined) done(damage, value);
      else this.serveInTurn(group, pending, largeBytes);
      onSent?.();
    };
    if (pending.operation.kind === OperationKind.Exists) store.reader.getHeads(keys, clock.wallMs(), onFound);
    else
      store.getMany(
        keys,
        clock.wallMs(),
        onFound,
        turn === undefined ? { maxBytes: largeValueBytes, onSkipped } : undefined,
      );
  }

  /** Queues a large value to be read when it can be sent, as `LeaderReads` does. */
  private serveInTurn(group: Group, pending: PendingOperation, bytes: number): void {
    const refuse = (): void => this.parts.answers.answer(pending, busyResult(pending.operation.requestId), true);
    const send = (turn: ResponseTurn): void => {
      if (!this.serve(group, pending, turn)) refuse();
    };
    this.parts.largeAnswers.add(pending.replyTo, { bytes, heldBytes: 0, send, refuse });
  }

  private factsOf(
    group: Group,
    { level, bucketId, key }: Operation,
    ageMs: number | undefined,
    isHidden: boolean,
  ): Partial<OperationResult> {
    // On the wire, 0 means that the age is unknown.
    const age = ageMs === undefined ? 0 : Math.max(1, Math.ceil(ageMs));
    if (level === ConsistencyLevel.One) return { ageMs: age, maybeStale: true };
    const { configuration } = group.raft;
    return {
      ageMs: age,
      maybeStale: true,
      replica: {
        replicaId: group.replicaId,
        touchedIndex: isHidden ? undecidedIndex : this.newestTouching(group, nameOf(bucketId, key)),
        voters: configuration.voters,
        outgoing: configuration.outgoing,
      },
    };
  }

  /** The index of the newest unapplied entry that touches the key, or 0 if there is none. */
  newestTouching(group: Group, name: string): number {
    const entries = group.raft.unapplied;
    for (let at = entries.length - 1; at >= 0; at--) {
      const entry = entries[at] as Entry;
      const keys = this.keysOf(entry);
      if (keys === anyKey || keys.has(name)) return entry.index;
    }
    return 0;
  }

  private keysOf(entry: Entry): ReadonlySet<string> {
    if (entry.type !== EntryType.Normal) return noKeys;
    let keys = this.touched.get(entry);
    if (keys === undefined) {
      const { commands } = decodeCommandBatch(entry.data);
      const names = Array.from(keysIn(commands), ({ bucketId, key }) => nameOf(bucketId, key));
      keys = commands[0]?.kind === CommandKind.Split ? anyKey : new Set(names);
      this.touched.set(entry, keys);
    }
    return keys;
  }
}

const noKeys: ReadonlySet<string> = new Set();

/** A split entry counts as touching every key, because the other half may have written any of them since. */
const anyKey: ReadonlySet<string> = new Set();

function* keysIn(commands: readonly Command[]): Generator<KeyName> {
  for (const command of commands) {
    const { kind, bucketId, value } = command;
    if (kind === CommandKind.Transaction) yield* keysOfStep(decodeStep(value));
    else if (kind === CommandKind.PutPage || kind === CommandKind.RestorePage)
      for (const key of keysOfPage(value, kind === CommandKind.RestorePage)) yield { bucketId, key };
    else yield command;
  }
}
