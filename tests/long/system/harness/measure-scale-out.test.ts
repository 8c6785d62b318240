/**
 * Goal: `npm run measure -- scale-out` passes its checks, and keeps every node within its quota. Method: the program
 * itself, at a small size.
 */
import { join } from 'node:path';
import t from '#tap';
import { findCpuController } from '../../../harness/measure/cluster/cpu-quota.js';
import { type RowResult, totalOf } from '../../../harness/measure/scale-out/rows.js';
import { runProgram } from '../../../support/cluster.js';
import { findNatsBinary } from '../../../support/nats/nats-server.js';

const programPath = join(import.meta.dirname, '..', '..', '..', 'harness', 'measure', 'scale-out.js');
const small = '--nodes 3,4 --shards 4 --keys 50 --warm-up 0 --seconds 2 --rounds 1 --in-flight 16 --workloads mix';
const skip = findCpuController() === undefined && 'a CPU quota requires root and cgroups';

t.test('each size serves operations, and its nodes use at most one core each by their clocks', { skip }, async (t) => {
  const env = { NATS_SERVER: findNatsBinary() };
  const { code, stdout, stderr } = await runProgram(programPath, `${small} -o json`.split(' '), { env });
  t.equal(code, 0, stderr);
  t.notMatch(stdout.toString(), /cannot load RocksDB/, 'the slow clock does not change the engine');
  const { rows } = JSON.parse(stdout.toString()) as { rows: readonly RowResult[] };
  t.same(
    rows.map(({ client, cells }) => `${client} ${cells.map(({ nodes }) => nodes)}`),
    ['plain 3,4', 'application 3,4'],
  );
  for (const { nodes, slices } of rows.flatMap(({ cells }) => cells)) {
    for (const name of ['operations', 'nodeSeconds', 'serverSeconds', 'nodeMessages'] as const)
      t.ok(totalOf(slices, name) > 0, name);
    // The kernel lets a process overdraw its quota by a tick.
    t.ok(totalOf(slices, 'nodeSeconds') < 1.5 * nodes * totalOf(slices, 'seconds'));
  }
});
