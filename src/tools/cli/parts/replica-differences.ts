/** Formats the results of replica consistency checks. */
import type { NodeId } from '../../../base/index.js';
import { counted, formatAge, listed } from '../../../base/text/index.js';
import type { ReplicaDifference } from '../../../protocol/wire/index.js';
import type { BucketReplicas, ComparisonKind } from '../../health/index.js';

type Sides = Pick<ReplicaDifference, 'sides' | 'isDecided'>;

/**
 * Describes the divergence in one shard. A diverged Raft replica is replaced. A diverged leaderless replica keeps its
 * data and is refilled from the other replicas.
 */
export function differenceText({ sides, isDecided }: Sides, kind: ComparisonKind = 'led'): string {
  const [first = [], ...others] = sides;
  if (isDecided) {
    const odd = others.flat();
    const verb = odd.length === 1 ? 'differs' : 'differ';
    return `${listed(odd)} ${verb} from ${listed(first)}, and will be ${kind === 'led' ? 'replaced' : 'refilled'} automatically`;
  }
  const together = (side: readonly NodeId[]): string => side.join(' with ');
  return `${listed(sides.map(together))} differ, and no majority agrees, so nothing is repaired automatically (docs/operations.md#replicas-that-differ)`;
}

/** Returns a summary line, followed by one line per shard that differs or could not be compared. */
export function bucketReplicasLines(
  { shards, compared, checkedAgoMs, differing, missing }: BucketReplicas,
  kind: ComparisonKind,
): readonly string[] {
  if (checkedAgoMs === null) return ['not compared yet'];
  const checked = `checked ${formatAge(checkedAgoMs)} ago`;
  const others = compared === shards ? '' : `, ${compared} of ${counted(shards, 'shard')}`;
  return [
    ...(differing.length === 0 ? [`equal, ${checked}${others}`] : [`not equal, ${checked}${others}`]),
    ...differing.map(({ shard, difference }) => `shard ${shard}: ${differenceText(difference, kind)}`),
    ...missing.map(({ shard, nodes }) => `shard ${shard}: ${listed(nodes)} could not be compared`),
  ];
}
