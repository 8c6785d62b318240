/** kvctl mirror status: shows the replication lag of each mirror. */

import { formatAge, formatCount } from '../../../../base/text/index.js';
import { askMirrors, behindMs, otherBehindMs, type ShownMirror, stateOf } from '../../../../client/mirror/index.js';
import { colorsFor, exitCodes, json, table, write } from '../../../terminal/index.js';
import type { Command } from '../../frame/command.js';

const columns = [
  { name: 'BUCKET' },
  { name: 'FOLLOWS' },
  { name: 'STATE' },
  { name: 'BEHIND', right: true },
  { name: 'CHANGES', right: true },
  { name: 'NODE' },
];

const isShared = ({ bucket }: ShownMirror): boolean => bucket.merging !== undefined;

function otherCell(mirror: ShownMirror, nowMs: number): string {
  const behind = otherBehindMs(mirror, nowMs);
  return behind === undefined ? '-' : formatAge(behind);
}

function rowOf(mirror: ShownMirror, nowMs: number): readonly string[] {
  const { bucket, status } = mirror;
  const behind = behindMs(mirror, nowMs);
  return [
    bucket.name,
    `${bucket.mirror.bucket} of ${bucket.mirror.from}`,
    stateOf(status),
    behind === undefined ? '-' : formatAge(behind),
    formatCount(status?.changes ?? 0),
    status?.node ?? '-',
  ];
}

export const status: Command = {
  command: 'status',
  describe: 'Show the replication lag of mirrors; exit code 1 if one is failing',
  async run(context) {
    const { io, timeoutMs, clock } = context;
    const mirrors = await askMirrors(await context.connect(), timeoutMs);
    const nowMs = clock.wallMs();
    const failing = mirrors.filter((mirror) => stateOf(mirror.status) === 'fails');
    const exitCode = failing.length > 0 ? exitCodes.error : exitCodes.ok;
    if (context.args.output === 'json') {
      const shown = mirrors.map((mirror) => ({
        bucket: mirror.bucket.name,
        from: mirror.bucket.mirror.from,
        source: mirror.bucket.mirror.bucket,
        state: stateOf(mirror.status),
        behindMs: behindMs(mirror, nowMs) ?? null,
        ...(isShared(mirror) && { otherBehindMs: otherBehindMs(mirror, nowMs) ?? null }),
        changes: mirror.status?.changes ?? 0,
        node: mirror.status?.node ?? null,
        ...(mirror.status?.problem !== undefined && { problem: mirror.status.problem }),
        ...(mirror.status?.isDiverged && { isDiverged: true }),
      }));
      await write(io.out, json({ cluster: context.cluster, mirrors: shown }));
      return exitCode;
    }
    if (mirrors.length === 0) {
      await write(io.out, 'this cluster has no mirrors\n');
      return exitCode;
    }
    const hasOthers = mirrors.some(isShared);
    const rows = mirrors.map((mirror) => [...rowOf(mirror, nowMs), ...(hasOthers ? [otherCell(mirror, nowMs)] : [])]);
    const shown = hasOthers ? [...columns, { name: 'OTHER SITE BEHIND', right: true }] : columns;
    const problems = failing.map(({ bucket, status: said }) => `${bucket.name}: ${said?.problem}\n`);
    await write(io.out, [table(shown, rows, colorsFor(io.out, io.env)), ...problems].join(''));
    return exitCode;
  },
};
