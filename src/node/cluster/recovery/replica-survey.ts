/**
 * Collects what a forced recovery needs to know about a node's replicas. Unapplied entries count too, since the chosen
 * replica commits its whole log.
 */
import { type BucketId, highest, IdRanges, noReplica, type ShardId } from '../../../base/index.js';
import {
  CommandKind,
  gatesBucketId,
  type KeyName,
  keyIdOf,
  keysOfStep,
  type PreparedKey,
  StepKind,
  type SurveyedReplica,
} from '../../../protocol/wire/index.js';
import { prepareEntry, type StateMachine, splitRecordOf } from '../../../storage/state-machine/index.js';
import { type Host, hasUsableState, type RaftGroup } from '../../multiraft/index.js';

const maxListedKeys = 100;

type UnappliedEntries = readonly ReturnType<typeof prepareEntry>[];

/**
 * Returns the keys locked by prepared transactions. A key in the unapplied entries is listed even if its step will be
 * refused.
 */
function preparedKeys(store: StateMachine, shardId: ShardId, unapplied: UnappliedEntries): readonly PreparedKey[] {
  const lockedKeys = new Map<string, PreparedKey>();
  const idOf = (attempt: Buffer, name: KeyName): string => `${attempt.toString('hex')} ${keyIdOf(name)}`;
  const lock = (attempt: Buffer, name: KeyName): void => {
    const { bucketId, key } = name;
    lockedKeys.set(idOf(attempt, name), { attempt: attempt.toString('hex'), bucketId, key: key.toString('base64') });
  };
  for (const key of store.transactionsIn(shardId).locks) lock(key.lock.attempt, key);
  for (const step of unapplied.flatMap(({ steps = [] }) => steps)) {
    if (step?.kind === StepKind.Prepare) for (const name of keysOfStep(step)) lock(step.attempt, name);
    if (step?.kind === StepKind.Finish) for (const name of step.keys) lockedKeys.delete(idOf(step.attempt, name));
  }
  return [...lockedKeys.values()];
}

type ReplicaLogInfo = Pick<
  SurveyedReplica,
  'replicaId' | 'term' | 'lastIndex' | 'lastTerm' | 'configuration' | 'isDamaged'
>;

/** The replica must not be installing a snapshot. */
function surveyGroup(store: StateMachine, { shardId, replicaId, raft, damage }: RaftGroup): SurveyedReplica {
  const { appliedIndex, appliedTerm } = store.positionOf(shardId);
  const lastIndex = Math.max(raft.status.persistedIndex, appliedIndex);
  return surveyReplica(store, shardId, raft.isInstallingSnapshot ? [] : raft.unappliedEntries, {
    replicaId,
    term: raft.currentTerm,
    lastIndex,
    lastTerm: raft.term(lastIndex) ?? appliedTerm,
    configuration: raft.configuration,
    isDamaged: damage !== undefined,
  });
}

/** Surveys a replica that has state but no log, as if its log ended at the last applied entry. */
function surveyLoglessReplica(store: StateMachine, shardId: ShardId): SurveyedReplica {
  const { appliedIndex, appliedTerm, configuration } = store.positionOf(shardId);
  return surveyReplica(store, shardId, [], {
    replicaId: noReplica,
    term: appliedTerm,
    lastIndex: appliedIndex,
    lastTerm: appliedTerm,
    configuration,
    isDamaged: store.damagedShards.reasonOf(shardId) !== undefined,
  });
}

/** Surveys the node's replicas in shard id order, starting at `from`. */
export function* surveyReplicas(store: StateMachine, host: Host, from: number): Iterable<SurveyedReplica> {
  const groups = new Map([...host.replicas()].map((group) => [group.shardId, group]));
  const stateOnlyShardIds = [...host.replicasAwaitingRebuild()]
    .map(({ shardId }) => shardId)
    .filter((id) => store.isShardOpen(id) && hasUsableState(store.positionOf(id)));
  for (const shardId of [...groups.keys(), ...stateOnlyShardIds].filter((id) => id >= from).sort((a, b) => a - b)) {
    const group = groups.get(shardId);
    yield group === undefined ? surveyLoglessReplica(store, shardId) : surveyGroup(store, group);
  }
}

function surveyReplica(
  store: StateMachine,
  shardId: ShardId,
  entries: RaftGroup['raft']['unappliedEntries'],
  logInfo: ReplicaLogInfo,
): SurveyedReplica {
  const position = store.positionOf(shardId);
  const unapplied = entries.map(prepareEntry);
  const dropCommands = unapplied.flatMap(({ commands }) =>
    commands.filter(({ kind }) => kind === CommandKind.DropBucket),
  );
  const bucketIds = [
    ...store.buckets.bucketsOf(position),
    ...unapplied.flatMap(({ commands }) => commands.map(({ bucketId }) => bucketId)),
  ];
  const prepared = preparedKeys(store, shardId, unapplied);
  return {
    shardId,
    ...logInfo,
    lastWriteMs: unapplied.findLast(({ timeStampMs }) => timeStampMs > 0)?.timeStampMs ?? store.logTimeOf(shardId),
    revision: store.revisionOf(shardId),
    arcEnd: store.arcOf(shardId)?.end ?? 0,
    splitsInto: entries.reduce((max, entry) => Math.max(max, splitRecordOf(entry)?.into ?? 0), 0),
    lastBucketId: highest(
      bucketIds.filter((id) => id !== gatesBucketId),
      0,
    ),
    droppedBuckets: position.droppedBuckets.union(IdRanges.of<BucketId>(dropCommands.map(({ bucketId }) => bucketId)))
      .ranges,
    prepared: prepared.slice(0, maxListedKeys),
    preparedCount: prepared.length,
  };
}
