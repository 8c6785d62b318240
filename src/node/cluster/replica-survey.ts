/**
 * Collects what a forced recovery needs to know about a node's replicas. Unapplied entries count too, since the chosen
 * replica commits its whole log.
 */
import { type BucketId, highest, IdRanges, noReplica, type ShardId } from '../../base/index.js';
import {
  CommandKind,
  gatesBucketId,
  type KeyName,
  keysOfStep,
  nameOf,
  type PreparedKey,
  StepKind,
  type SurveyedReplica,
} from '../../protocol/wire/index.js';
import { prepareEntry, type StateMachine, splitOrderOf } from '../../storage/state-machine/index.js';
import { type Group, type Host, hasUsableState } from '../multiraft/index.js';

const maxListedKeys = 100;

type Unapplied = readonly ReturnType<typeof prepareEntry>[];

/**
 * Returns the keys locked by prepared transactions. A key in the unapplied entries is listed even if its step will be
 * refused.
 */
function preparedKeys(store: StateMachine, shardId: ShardId, unapplied: Unapplied): readonly PreparedKey[] {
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

type LogFacts = Pick<SurveyedReplica, 'replicaId' | 'term' | 'lastIndex' | 'lastTerm' | 'configuration' | 'isDamaged'>;

/** The replica must not be installing a snapshot. */
function surveyGroup(store: StateMachine, { shardId, replicaId, raft, damage }: Group): SurveyedReplica {
  const { appliedIndex, appliedTerm } = store.places.positionOf(shardId);
  const lastIndex = Math.max(raft.status.persistedIndex, appliedIndex);
  return survey(store, shardId, raft.isRestoring ? [] : raft.unapplied, {
    replicaId,
    term: raft.currentTerm,
    lastIndex,
    lastTerm: raft.term(lastIndex) ?? appliedTerm,
    configuration: raft.configuration,
    isDamaged: damage !== undefined,
  });
}

/** Surveys a replica that has state but no log, as if its log ended at the last applied entry. */
function surveyState(store: StateMachine, shardId: ShardId): SurveyedReplica {
  const { appliedIndex, appliedTerm, configuration } = store.places.positionOf(shardId);
  return survey(store, shardId, [], {
    replicaId: noReplica,
    term: appliedTerm,
    lastIndex: appliedIndex,
    lastTerm: appliedTerm,
    configuration,
    isDamaged: store.damage.reasonOf(shardId) !== undefined,
  });
}

/** Surveys the node's replicas in shard id order, starting at `from`. */
export function* surveyReplicas(store: StateMachine, host: Host, from: number): Iterable<SurveyedReplica> {
  const groups = new Map([...host.replicas()].map((group) => [group.shardId, group]));
  const states = [...host.givenUp()]
    .map(({ shardId }) => shardId)
    .filter((id) => store.places.isOpen(id) && hasUsableState(store.places.positionOf(id)));
  for (const shardId of [...groups.keys(), ...states].filter((id) => id >= from).sort((a, b) => a - b)) {
    const group = groups.get(shardId);
    yield group === undefined ? surveyState(store, shardId) : surveyGroup(store, group);
  }
}

function survey(
  store: StateMachine,
  shardId: ShardId,
  entries: Group['raft']['unapplied'],
  log: LogFacts,
): SurveyedReplica {
  const position = store.places.positionOf(shardId);
  const unapplied = entries.map(prepareEntry);
  const drops = unapplied.flatMap(({ commands }) => commands.filter(({ kind }) => kind === CommandKind.DropBucket));
  const bucketIds = [
    ...store.buckets.of(position),
    ...unapplied.flatMap(({ commands }) => commands.map(({ bucketId }) => bucketId)),
  ];
  const prepared = preparedKeys(store, shardId, unapplied);
  return {
    shardId,
    ...log,
    lastWriteMs: unapplied.findLast(({ timeStampMs }) => timeStampMs > 0)?.timeStampMs ?? store.places.timeOf(shardId),
    revision: store.revisionOf(shardId),
    arcEnd: store.places.arcOf(shardId)?.end ?? 0,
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
