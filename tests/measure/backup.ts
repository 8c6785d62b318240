/**
 * Goal: a backup barely slows concurrent clients, and restores completely. Method: a quarter of the machine's maximum
 * load, without and with a backup; then a backup of few changes, one without load, and a restore into a cluster of
 * another shape.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { formatBytes, formatCount } from '../../src/base/text/index.js';
import type { TestCluster } from '../support/cluster.js';
import { etcdSnapshot } from './etcd-snapshot.js';
import { inSeconds } from './figures.js';
import { type Measurement, main, operationTimeoutMs, type Program, type Stage } from './program.js';
import { loadSpecs, underLoad } from './under-load.js';

const specs = {
  ...loadSpecs,
  keys: { default: 1_000_000, least: 1, describe: 'number of keys to load' },
  'value-bytes': { default: 100, least: 24, describe: 'size of each value' },
  rate: { default: 0, least: 0, describe: 'operations per second; 0: a quarter of the peak rate' },
  etcd: { default: 1, least: 0, describe: '0: skip the comparison with etcd' },
};
type Options = { readonly [Name in keyof typeof specs]: number };

type Taken = { readonly ms: number; readonly records: number; readonly bytes: number };

async function kvctl(cluster: TestCluster, ...args: string[]): Promise<{ readonly ms: number; readonly said: string }> {
  const beganMs = performance.now();
  const { code, stdout, stderr } = await cluster.kvctl(args);
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')} ended with ${code}: ${stderr}`);
  return { ms: performance.now() - beganMs, said: stdout.toString() };
}

async function backUp(cluster: TestCluster, ...args: string[]): Promise<Taken> {
  const { ms, said } = await kvctl(cluster, 'backup', 'create', ...args, '-o', 'json');
  const { records, bytes } = JSON.parse(said) as Taken;
  return { ms, records, bytes };
}

async function measure(stage: Stage<Options>): Promise<Measurement> {
  const { options, measured, violations, say } = stage;
  const places = mkdtempSync(join(tmpdir(), 'ringraft-backups-'));
  try {
    const loaded = await underLoad(stage, undefined, { partOfMax: 1 / 4, calmMs: 15_000 });
    const { load, data } = loaded;
    const rows: [what: string, Taken][] = [];
    const note = (what: string, taken: Taken): void => {
      rows.push([what, taken]);
      say(`${what}: ${formatCount(taken.records)} keys in ${inSeconds(taken.ms)}; ${load.takeLatest()}`);
    };
    load.begin('during a backup');
    const place = join(places, 'under-load');
    note('everything, under load', await backUp(measured.cluster, place));
    load.begin('between');
    await sleep(options.seconds * 1000);
    load.begin('during the next one');
    note('what changed since, under load', await backUp(measured.cluster, place));
    load.begin('after');
    await sleep(options.seconds * 1000);
    await loaded.verify();
    const quiet = join(places, 'quiet');
    note('everything, in quiet', await backUp(measured.cluster, quiet));

    const other = await stage.next({ shards: 5 });
    const client = await other.startAll(operationTimeoutMs);
    await other.untilSettled(client);
    const { ms } = await kvctl(other.cluster, 'backup', 'restore', quiet);
    note('restored into another cluster', { ms, records: options.keys, bytes: rows.at(-1)?.[1].bytes ?? 0 });
    await data.verify(client, violations, () => {});

    const etcd = options.etcd === 0 ? undefined : await etcdSnapshot(places, options.keys, options['value-bytes'], say);
    const beside =
      etcd === undefined
        ? []
        : [
            ['etcdctl snapshot save', inSeconds(etcd.saveMs), formatCount(options.keys), formatBytes(etcd.bytes)],
            ['etcdutl snapshot restore', inSeconds(etcd.restoreMs), formatCount(options.keys), formatBytes(etcd.bytes)],
          ];
    return {
      sections: [
        load.table,
        {
          title: 'Backups',
          columns: ['', 'TOOK', 'KEYS', 'BYTES'],
          rows: [
            ...rows.map(([what, taken]) => [
              what,
              inSeconds(taken.ms),
              formatCount(taken.records),
              formatBytes(taken.bytes),
            ]),
            ...beside,
          ],
        },
      ],
      facts: { load: load.facts, backups: Object.fromEntries(rows), etcd },
    };
  } finally {
    rmSync(places, { recursive: true, force: true });
  }
}

const program: Program<typeof specs> = {
  name: 'backup',
  summary: 'keys are backed up under load and when idle, and restored; compared with etcd',
  specs,
  clusterOf: () => ({ shards: 16 }),
  measure,
};

main(program);
