/** kvctl mirror status: shows the replication lag of each mirror. */

import { formatAge, formatCount } from '../../../../base/text/index.js';
import { fetchMirrors, lagMs, type MirrorOverview, mirrorStateOf, otherSiteLagMs } from '../../../mirror/index.js';
import { exitCodes } from '../../../terminal/index.js';
import { defineCommand } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';

const columns = [
  { name: 'BUCKET' },
  { name: 'FOLLOWS' },
  { name: 'STATE' },
  { name: 'BEHIND', right: true },
  { name: 'CHANGES', right: true },
  { name: 'NODE' },
];

const isBidirectional = ({ bucket }: MirrorOverview): boolean => bucket.merging !== undefined;

function otherSiteCell(mirror: MirrorOverview, nowMs: number): string {
  const mirrorLagMs = otherSiteLagMs(mirror, nowMs);
  return mirrorLagMs === undefined ? '-' : formatAge(mirrorLagMs);
}

function rowOf(mirror: MirrorOverview, nowMs: number): readonly string[] {
  const { bucket, status } = mirror;
  const mirrorLagMs = lagMs(mirror, nowMs);
  return [
    bucket.name,
    `${bucket.mirror.bucket} of ${bucket.mirror.from}`,
    mirrorStateOf(status),
    mirrorLagMs === undefined ? '-' : formatAge(mirrorLagMs),
    formatCount(status?.changes ?? 0),
    status?.node ?? '-',
  ];
}

function mirrorTable(context: Context, mirrors: readonly MirrorOverview[], nowMs: number): string {
  if (!mirrors.some(isBidirectional))
    return context.table(
      columns,
      mirrors.map((mirror) => rowOf(mirror, nowMs)),
    );
  const rows = mirrors.map((mirror) => [...rowOf(mirror, nowMs), otherSiteCell(mirror, nowMs)]);
  return context.table([...columns, { name: 'OTHER SITE BEHIND', right: true }], rows);
}

export const status = defineCommand({
  name: 'status',
  describe: 'Show the replication lag of mirrors; exit code 1 if one is failing',
  async run(context) {
    const { timeoutMs, clock } = context;
    const mirrors = await fetchMirrors(await context.connect(), timeoutMs);
    const nowMs = clock.wallMs();
    const failingMirrors = mirrors.filter((mirror) => mirrorStateOf(mirror.status) === 'fails');
    const view = mirrors.map((mirror) => ({
      bucket: mirror.bucket.name,
      from: mirror.bucket.mirror.from,
      source: mirror.bucket.mirror.bucket,
      state: mirrorStateOf(mirror.status),
      behindMs: lagMs(mirror, nowMs) ?? null,
      ...(isBidirectional(mirror) && { otherBehindMs: otherSiteLagMs(mirror, nowMs) ?? null }),
      changes: mirror.status?.changes ?? 0,
      node: mirror.status?.node ?? null,
      ...(mirror.status?.problem !== undefined && { problem: mirror.status.problem }),
      ...(mirror.status?.isDiverged && { isDiverged: true }),
    }));
    await context.print({ cluster: context.cluster, mirrors: view }, () => {
      const problems = failingMirrors.map((mirror) => `${mirror.bucket.name}: ${mirror.status?.problem}\n`);
      return mirrors.length === 0
        ? 'this cluster has no mirrors\n'
        : mirrorTable(context, mirrors, nowMs) + problems.join('');
    });
    return failingMirrors.length > 0 ? exitCodes.error : exitCodes.ok;
  },
});
