/** Formats the plan of a forced recovery, as text and as JSON. */
import { formatDuration, systemShardId } from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import { formatRingPosition, isDrainingOrDrained } from '../../../../protocol/wire/index.js';
import { hasLog, type RecoveryPlan, type ShardPlan } from '../../../recovery/index.js';
import { escapeToOneLine } from '../../../terminal/index.js';

export function planAsJson(
  { survey, lost, shards, prepared, preparedCount, unknownBucketId }: RecoveryPlan,
  keyText: (key: Buffer) => string,
) {
  const bucketNameOf = (bucketId: number): string =>
    survey.map.buckets.find(({ id }) => id === bucketId)?.name ?? `#${bucketId}`;
  return {
    lost,
    survivors: survey.survivors.map(({ nodeId }) => nodeId),
    endedDrains: survey.map.nodes
      .filter(({ id, condition }) => !lost.includes(id) && isDrainingOrDrained(condition))
      .map(({ id }) => id),
    shards: shards.map((plan) => ({
      id: plan.shard.id,
      arcStart: plan.shard.arcStart,
      arcEnd: plan.shard.arcEnd,
      outcome: plan.outcome,
      ...('source' in plan && {
        nodes: plan.voters,
        lastWriteMs: plan.source.lastWriteMs,
        isDamaged: plan.source.isDamaged,
        isFromState: !hasLog(plan.source),
      }),
    })),
    undecided: prepared.map(({ attempt, bucketId, key }) => ({
      transaction: attempt,
      bucket: bucketNameOf(bucketId),
      key: keyText(Buffer.from(key, 'base64')),
    })),
    undecidedCount: preparedCount,
    dropsUnknownBuckets: unknownBucketId > 0,
  };
}

function outcomeText(plan: ShardPlan, wallMs: number): string {
  if (!('source' in plan)) {
    if (plan.shard.id === systemShardId) return 'no survivor: it is rebuilt from the newest copy of the cluster map';
    return plan.outcome === 'lost'
      ? 'NO SURVIVOR: its keys stay unavailable, unless you add --empty to recreate it without them'
      : 'NO SURVIVOR: it is recreated empty, and all its keys are lost';
  }
  if (plan.outcome === 'majority') return `has a majority on ${plan.voters.join(', ')}: nothing is lost`;
  const { nodeId, lastWriteMs, isDamaged } = plan.source;
  const age = formatDuration(1000 * Math.round(Math.max(0, wallMs - lastWriteMs) / 1000));
  const lastWriteText =
    lastWriteMs === 0
      ? 'which has recorded no writes; any write that it missed is lost'
      : `last write ${new Date(lastWriteMs).toISOString()} (${age} ago); any later write is lost`;
  const sourceNote = hasLog(plan.source) ? '' : ' (it was waiting for a rebuild, and has no log)';
  return `recovered from the replica on ${nodeId}${sourceNote}, ${lastWriteText}${isDamaged ? '. This replica is DAMAGED: to use another one, stop its node and add it to --lost' : ''}`;
}

export function planAsText(plan: RecoveryPlan, wallMs: number, keyText: (key: Buffer) => string): string {
  const { lost, survivors, endedDrains, undecided, undecidedCount } = planAsJson(plan, keyText);
  const lines = [`lost: ${lost.join(', ') || 'none'}; surviving: ${survivors.join(', ')}`];
  for (const shardPlan of plan.shards) {
    const { id, arcStart, arcEnd } = shardPlan.shard;
    const range = id === systemShardId ? 'system' : `${formatRingPosition(arcStart)}-${formatRingPosition(arcEnd - 1)}`;
    lines.push(`shard ${id} (${range}): ${outcomeText(shardPlan, wallMs)}`);
  }
  for (const node of endedDrains) lines.push(`the drain of ${node} is cancelled: it receives replicas again`);
  if (plan.unknownBucketId > 0)
    lines.push('some surviving keys belong to buckets that no surviving cluster map lists: these keys are dropped');
  if (undecidedCount > 0)
    lines.push(`${pluralize(undecidedCount, 'key')} of undecided transactions, which may end up partly applied:`);
  for (const { transaction, bucket, key } of undecided)
    lines.push(`  ${transaction} ${bucket} ${escapeToOneLine(key)}`);
  if (undecidedCount > undecided.length) lines.push(`  and ${undecidedCount - undecided.length} more`);
  return `${lines.join('\n')}\n`;
}
