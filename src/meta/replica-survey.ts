/** What a forced recovery has to know of one replica. Entries that are not applied count too, since the chosen replica commits its whole log. */
import { type BucketId, highest, IdRanges } from '../base/index.js';
import type { Group } from '../host/index.js';
import { prepareEntry, type Store, splitOrderOf } from '../kv/index.js';
import {
  CommandKind,
  gatesBucketId,
  type KeyName,
  keysOfStep,
  nameOf,
  type PreparedKey,
  StepKind,
  type SurveyedReplica,
} from '../wire/index.js';

const maxListedKeys = 100;

type Unapplied = readonly ReturnType<typeof prepareEntry>[];

/** A key in the unapplied entries is listed even if its step is going to be refused. */
function preparedKeys(store: Store, { shardId }: Group, unapplied: Unapplied): readonly PreparedKey[] {
  const locked = new Map<string, PreparedKey>();
  const idOf = (attempt: Buffer, name: KeyName): string => `${attempt.toString('hex')} ${nameOf(name)}`;
  const lock = (attempt: Buffer, name: KeyName): void => {
    const { bucketId, key } = name;
    locked.set(idOf(attempt, name), { attempt: attempt.toString('hex'), bucketId, key: key.toString('base64') });
  };
  for (const key of store.transactionsIn(shardId).locks) lock(key.lock.attempt, key);
  for (const step of unapplied.flatMap(({ steps = [] }) => steps)) {
    if (step?.kind === StepKind.Prepare) for (const name of keysOfStep(step)) lock(step.attempt, name);
    if (step?.kind === StepKind.Finish) for (const name of step.keys) locked.delete(idOf(step.attempt, name));
  }
  return [...locked.values()];
}

/** The replica must not be installing a snapshot. */
export function surveyReplica(store: Store, group: Group): SurveyedReplica {
  const { shardId, replicaId, raft } = group;
  const position = store.places.positionOf(shardId);
  const entries = raft.isRestoring ? [] : raft.unapplied;
  const unapplied = entries.map(prepareEntry);
  const drops = unapplied.flatMap(({ commands }) => commands.filter(({ kind }) => kind === CommandKind.DropBucket));
  const bucketIds = [
    ...store.buckets.of(position),
    ...unapplied.flatMap(({ commands }) => commands.map(({ bucketId }) => bucketId)),
  ];
  const lastIndex = Math.max(raft.status.persistedIndex, position.appliedIndex);
  const prepared = preparedKeys(store, group, unapplied);
  return {
    ...{ shardId, replicaId, term: raft.currentTerm, lastIndex },
    lastTerm: raft.term(lastIndex) ?? position.appliedTerm,
    lastWriteMs: unapplied.findLast(({ timeStampMs }) => timeStampMs > 0)?.timeStampMs ?? store.places.timeOf(shardId),
    revision: store.revisionOf(shardId),
    arcEnd: store.places.arcOf(shardId)?.end ?? 0,
    configuration: raft.configuration,
    isDamaged: group.damage !== undefined,
    splitsInto: entries.reduce((max, entry) => Math.max(max, splitOrderOf(entry)?.into ?? 0), 0),
    lastBucketId: highest(
      bucketIds.filter((id) => id !== gatesBucketId),
      0,
    ),
    droppedBuckets: position.droppedBuckets.and(IdRanges.of<BucketId>(drops.map(({ bucketId }) => bucketId))).ranges,
    prepared: prepared.slice(0, maxListedKeys),
    preparedCount: prepared.length,
  };
}
