/** kvctl cluster set: changes cluster settings at runtime. */

import type { ClusterMap } from '../../../../protocol/wire/index.js';
import { runAdminCommand, tryFetchView } from '../../../../router/admin-tasks/index.js';
import { colorsFor, write } from '../../../terminal/index.js';
import { warningLines } from '../../diagnostics/findings.js';
import { operands } from '../../frame/arguments.js';
import { defineCommand } from '../../frame/command.js';
import { parseSettings } from '../../options/cluster-settings.js';

/**
 * The quorums of a leaderless bucket do not change with the replication factor. Returns a warning for each bucket where
 * W + R > N holds now but would not hold with `replication` replicas.
 */
const quorumOverlapWarnings = (map: ClusterMap, replication: number): readonly string[] =>
  map.buckets.flatMap(({ name, merging, isRemoved }) => {
    if (isRemoved || merging === undefined) return [];
    const { writeQuorum, readQuorum } = merging;
    if (writeQuorum + readQuorum <= map.replication || writeQuorum + readQuorum > replication) return [];
    const majority = (replication + 1) / 2;
    return [
      `bucket ${name} writes to ${writeQuorum} and reads from ${readQuorum} of ${replication} nodes, so a read may miss a write. ` +
        `Once the replica moves have finished, run: kvctl bucket config ${name} --write-quorum ${majority} --read-quorum ${majority}`,
    ];
  });

export const set = defineCommand({
  name: 'set',
  describe: 'Change cluster settings at runtime',
  args: { settings: operands('One or more name=value pairs', { isRequired: true }) },
  examples: [
    ['kvctl cluster set maxMoves=8 downAfter=30s', 'use the names from `cluster settings`; max-moves works too'],
    ['kvctl cluster set snapshotBytesPerSecond=64MiB rebalance=off', 'sizes take a unit, switches take on or off'],
    ['kvctl cluster set leaders=auto', 'let one node lead every shard until it is saturated'],
    ['kvctl cluster set leaderZones=z1,z2', 'preferred zones for leaders; leaderZones= clears them'],
    ['kvctl cluster set leaderRegions=eu,us', 'preferred regions, which take precedence over zones'],
    ['kvctl cluster set replication=5', 'set the replication factor; `shard moves` shows the progress'],
    [
      'kvctl cluster set level=18',
      'before an upgrade from release 0.6: keep rollback possible; level=newest finalizes the upgrade',
    ],
  ],
  async run(context, args) {
    const set = parseSettings(args.settings);
    const { io, timeoutMs } = context;
    const client = await context.connect();
    const { replication } = set;
    const warnings =
      replication === undefined ? [] : quorumOverlapWarnings((await client.map(timeoutMs)).map, replication);
    const epoch = await runAdminCommand(client, { op: 'settings', set }, timeoutMs);
    if (warnings.length > 0) await write(io.err, warningLines(warnings, colorsFor(io.err, io.env)));
    // The change is committed, so the command succeeds even if no manager responds now.
    const settings = (await tryFetchView(client, timeoutMs))?.settings ?? null;
    await context.printLine({ cluster: context.cluster, epoch, set, settings }, `set ${args.settings.join(' ')}`);
  },
});
