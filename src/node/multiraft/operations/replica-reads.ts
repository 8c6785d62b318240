/**
 * Reads that any replica answers from what it has applied, whoever leads: levels `one` and `quorum`.
 *
 * Invariants:
 * 1. An answer shows a state at or past the `appliedIndex` it names, and none past its `shownIndex`, of committed entries
 *    only. With one index for both a quorum read would prove too much, or a session would go back.
 *    A key that a transaction has, and may have been decided for, shows nothing newer than a session may have seen.
 * 2. For level `quorum`, `touchedIndex` covers every entry of this replica's log that is not applied at that moment,
 *    committed or not: a client that puts a majority of such answers together knows whether it has seen the newest write
 *    that anybody was told of (docs/guarantees.md, "What a quorum read proves"; src/client/direct/quorum-proof.ts).
 * 3. A replica whose state is being replaced answers nothing, nor one whose state is damaged where others can.
 */
import { type Clock, mapKey } from '../../../base/index.js';
import type { AnswerTurn, Bus, LargeAnswers } from '../../../protocol/transport/index.js';
import {
  type Command,
  CommandKind,
  ConsistencyLevel,
  decodeCommandBatch,
  decodeStep,
  type KeyName,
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
import type { BucketBounds } from '../quotas/bucket-bounds.js';
import { mayHide } from '../transactions/lock-resolver.js';
import type { Answers } from './answers.js';
import { largeValueBytes } from './result-outbox.js';
import { busyResult, elsewhereResult, errorResult, readKeyOf, readNow, readResult, replacedResult } from './results.js';

export type LocalReplicaReadsParts = {
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly clock: Clock;
  readonly store: StateMachine;
  readonly largeAnswers: LargeAnswers;
  readonly answers: Pick<Answers, 'answer'>;
  readonly groups: RaftGroups;
  readonly bounds?: Pick<BucketBounds, 'noteRead'>;
};

/** What was decided for a key that a transaction has shows in an entry to come. */
const undecidedIndex = 2 ** 48 - 1;

/** A key with its bucket, as one string. */
const nameOf = (bucketId: number, key: Buffer): string => `${bucketId} ${mapKey(key)}`;

export class LocalReplicaReads {
  /** Which keys an entry touches. */
  private readonly touched = new WeakMap<Entry, ReadonlySet<string>>();

  constructor(private readonly parts: LocalReplicaReadsParts) {}

  /** Whether the operation was answered, or will be; false: its leader has to vouch for it. */
  serve(group: Group, pending: PendingOperation, turn?: AnswerTurn): boolean {
    const isInTurn = turn !== undefined;
    const { clock, store, answers } = this.parts;
    const { operation } = pending;
    const { requestId, level } = operation;
    if (!group.isReadable) {
      const why = group.isStoodInFor ? 'is damaged, others are not' : 'is being brought up to date';
      answers.answer(pending, errorResult(requestId, 'BUSY', `the replica ${why}`));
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
      // A session that has been here may have seen what the transaction was decided to do.
      if (appliedIndex < operation.atLeastIndex || (isHidden && operation.atLeastIndex > 0)) {
        // The index may be one of the other half of a split, which this one need never reach. Whoever leads has all there is.
        if (group.raft.isLeader && store.places.positionOf(group.shardId).keptArc !== undefined) return false;
        // Or it is of a history that was rolled back. The leader confirms that it still leads, and answers.
        if (group.raft.isLeader && operation.atLeastIndex > group.raft.lastIndex) return false;
        answers.answer(pending, errorResult(requestId, 'BUSY', 'the replica is behind what this session has seen'));
        return true;
      }
      if (operation.maxStalenessMs > 0 && (ageMs === undefined || ageMs > operation.maxStalenessMs)) {
        // Whoever leads can find out.
        if (group.raft.isLeader) return false;
        const age = ageMs === undefined ? 'of unknown age' : `up to ${Math.ceil(ageMs)} ms old`;
        answers.answer(pending, errorResult(requestId, 'TOO_STALE', `the data of the replica are ${age}`));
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
      } else answers.answer(pending, errorResult(requestId, group.hasStandIn ? 'BUSY' : 'CORRUPT', error.message));
      // This answer is made outside a turn.
      this.parts.groups.schedule();
    });
    return true;
  }

  /** Outside its turn, a read of a large value is not `done`: it is served anew when its turn comes. */
  private lookUp(
    group: Group,
    pending: PendingOperation,
    turn: AnswerTurn | undefined,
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

  /** As `LeaderReads` does it. */
  private serveInTurn(group: Group, pending: PendingOperation, bytes: number): void {
    const refuse = (): void => this.parts.answers.answer(pending, busyResult(pending.operation.requestId), true);
    const send = (turn: AnswerTurn): void => {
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
    // 0 would mean that nobody knows.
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

  /** The newest entry, not applied yet, that touches the key; 0: none does. */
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

/** Of a split: the other half may have written a key since. */
const anyKey: ReadonlySet<string> = new Set();

function* keysIn(commands: readonly Command[]): Generator<KeyName> {
  for (const command of commands) {
    if (command.kind === CommandKind.Transaction) yield* keysOfStep(decodeStep(command.value));
    else yield command;
  }
}
