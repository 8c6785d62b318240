/** kvctl mirror status: shows the replication lag of each mirror. */

import { formatAge, formatCount } from '../../../../base/text/index.js';
import {
  fetchMirrors,
  lagMs,
  type MirrorOverview,
  mirrorStateOf,
  otherSiteLagMs,
} from '../../../../client/mirror/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import type { CliCommand } from '../../frame/command.js';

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

export const status: CliCommand = {
  command: 'status',
  describe: 'Show the replication lag of mirrors; exit code 1 if one is failing',
  async run(context) {
    const { io, timeoutMs, clock } = context;
    const mirrors = await fetchMirrors(await context.connect(), timeoutMs);
    const nowMs = clock.wallMs();
    const failingMirrors = mirrors.filter((mirror) => mirrorStateOf(mirror.status) === 'fails');
    const exitCode = failingMirrors.length > 0 ? exitCodes.error : exitCodes.ok;
    if (context.args.output === 'json') {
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
      await write(io.out, json({ cluster: context.cluster, mirrors: view }));
      return exitCode;
    }
    if (mirrors.length === 0) {
      await write(io.out, 'this cluster has no mirrors\n');
      return exitCode;
    }
    const hasBidirectionalMirrors = mirrors.some(isBidirectional);
    const rows = mirrors.map((mirror) => [
      ...rowOf(mirror, nowMs),
      ...(hasBidirectionalMirrors ? [otherSiteCell(mirror, nowMs)] : []),
    ]);
    const view = hasBidirectionalMirrors ? [...columns, { name: 'OTHER SITE BEHIND', right: true }] : columns;
    const problems = failingMirrors.map(
      ({ bucket, status: mirrorStatus }) => `${bucket.name}: ${mirrorStatus?.problem}\n`,
    );
    await write(io.out, [table(view, rows, colorsFor(io.out, io.env)), ...problems].join(''));
    return exitCode;
  },
};
