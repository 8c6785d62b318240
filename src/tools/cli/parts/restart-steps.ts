/** Describes the steps of a node restart and what each step waits for. */
import { assertNever, systemShardId } from '../../../base/index.js';
import { formatCount } from '../../../base/text/index.js';
import type { Needed, NotReadyReason, ReplicaLagReason } from '../../health/index.js';
import type { RestartStep } from '../../local-cluster/index.js';

const nameOf = (shard: number): string => (shard === systemShardId ? 'the system shard' : `shard ${shard}`);

const copiesText = (copies: number): string =>
  copies === 1
    ? 'one of its leaderless copies is being filled'
    : `${formatCount(copies)} of its leaderless copies are being filled`;

function lackText(lack: ReplicaLagReason): string {
  if (lack.type === 'silentCopies') return 'it does not answer';
  if (lack.type === 'incompleteCopies') return copiesText(lack.copies);
  const name = nameOf(lack.shard);
  switch (lack.type) {
    case 'noLeader':
      return `${name} has no leader`;
    case 'untold':
      return `it tells nothing of ${name}`;
    case 'damaged':
      return `its replica of ${name} is damaged`;
    case 'learner':
      return `its replica of ${name} does not vote yet`;
    case 'leaderUnknown':
      return `it knows of no leader of ${name}`;
    case 'behind':
      return `it lacks ${formatCount(lack.entries)} entries of ${name}`;
    default:
      return assertNever(lack);
  }
}

export function notBackText(reason: NotReadyReason): string {
  switch (reason.type) {
    case 'silent':
      return 'it does not answer';
    case 'notInMap':
      return 'the map does not have it';
    case 'notAlive':
      return `to the manager it is ${reason.liveness}`;
    default:
      return lackText(reason);
  }
}

export function neededText({ type, shard, others }: Needed): string {
  const lacks = others.map(({ node, lack }) => `${node}: ${lackText(lack)}`).join('; ');
  if (type === 'majority') return `without it ${nameOf(shard)} would have no majority (${lacks})`;
  return `without it leaderless buckets would miss their quorum in ${nameOf(shard)} (${lacks})`;
}

export function stepText(step: RestartStep): string {
  switch (step.type) {
    case 'needed':
      return neededText(step.reason);
    case 'notBack':
      return notBackText(step.reason);
    case 'unanswered':
      return step.why;
    case 'stopping':
      return 'stops';
    case 'starting':
      return 'starts';
    case 'leftStopping':
      return `is stopping still: \`kvctl node start ${step.node}\` starts it again`;
    default:
      return assertNever(step);
  }
}
