/** Formats the results of replica consistency checks. */
import type { NodeId } from '../../../base/index.js';
import { formatAge, formatList, pluralize } from '../../../base/text/index.js';
import type { ReplicaDifference } from '../../../protocol/wire/index.js';
import type { BucketReplicas, ComparisonKind } from '../../health/index.js';

type DivergenceSides = Pick<ReplicaDifference, 'sides' | 'isDecided'>;

/**
 * Describes the divergence in one shard. A diverged Raft replica is replaced. A diverged leaderless replica keeps its
 * data and is refilled from the other replicas.
 */
export function differenceText({ sides, isDecided }: DivergenceSides, kind: ComparisonKind = 'led'): string {
  const [majoritySide = [], ...otherSides] = sides;
  if (isDecided) {
    const divergedNodes = otherSides.flat();
    const verb = divergedNodes.length === 1 ? 'differs' : 'differ';
    return `${formatList(divergedNodes)} ${verb} from ${formatList(majoritySide)}, and will be ${kind === 'led' ? 'replaced' : 'refilled'} automatically`;
  }
  const formatSide = (side: readonly NodeId[]): string => side.join(' with ');
  return `${formatList(sides.map(formatSide))} differ, and no majority agrees, so nothing is repaired automatically (docs/operations.md#replicas-that-differ)`;
}

/** Returns a summary line, followed by one line per shard that differs or could not be compared. */
export function bucketReplicasLines(
  { shards, compared, checkedAgoMs, differing, missing }: BucketReplicas,
  kind: ComparisonKind,
): readonly string[] {
  if (checkedAgoMs === null) return ['not compared yet'];
  const checkedText = `checked ${formatAge(checkedAgoMs)} ago`;
  const coverageText = compared === shards ? '' : `, ${compared} of ${pluralize(shards, 'shard')}`;
  return [
    ...(differing.length === 0
      ? [`equal, ${checkedText}${coverageText}`]
      : [`not equal, ${checkedText}${coverageText}`]),
    ...differing.map(({ shard, difference }) => `shard ${shard}: ${differenceText(difference, kind)}`),
    ...missing.map(({ shard, nodes }) => `shard ${shard}: ${formatList(nodes)} could not be compared`),
  ];
}
