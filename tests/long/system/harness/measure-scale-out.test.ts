/**
 * Goal: `npm run measure -- scale-out` passes its checks, and has a cost for every process. Method: the program itself,
 * at a small size.
 */
import { join } from 'node:path';
import t from '#tap';
import type { RowResult } from '../../../measure/scale-out/rows.js';
import { runProgram } from '../../../support/cluster.js';
import { findNatsBinary } from '../../../support/nats/nats-server.js';

const programPath = join(import.meta.dirname, '..', '..', '..', 'measure', 'scale-out.js');
const small = '--nodes 3,4 --shards 4 --keys 50 --warm-up 0 --seconds 2 --in-flight 2 --loads flight --workloads mix';

t.test('every node and nats-server of each size has a cost', async (t) => {
  const env = { NATS_SERVER: findNatsBinary() };
  const { code, stdout, stderr } = await runProgram(programPath, `${small} -o json`.split(' '), { env });
  t.equal(code, 0, stderr);
  t.notMatch(stdout.toString(), /cannot load RocksDB/, 'the slow clock does not change the engine');
  const { rows } = JSON.parse(stdout.toString()) as { rows: readonly RowResult[] };
  const countsOf = ({ micros, messages }: RowResult['costs'][number]) =>
    [micros.nodes, micros.servers, messages.nodes, messages.servers].map(
      (all) => all.filter((each) => each > 0).length,
    );
  const expected = [
    [3, 3, 3, 3],
    [4, 4, 4, 4],
  ];
  t.same(
    rows.map(({ client, costs }) => [client, costs.map(countsOf)]),
    [
      ['plain', expected],
      ['application', expected],
    ],
  );
});
