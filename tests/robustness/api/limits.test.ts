/**
 * Goal: every limit of docs/limits.md and tests/support/limits/internal-limits.md is where its page says, a request
 * beyond it gets the response that the page names, and the node survives it within its bound on memory.
 * Method: one real node with `--memory`. Each row of the page has a case in tests/support/limits, which runs in a bucket of its own.
 */
import { readFileSync } from 'node:fs';
import t, { type Test } from '#tap';
import { hangGuardMs } from '../../support/hang-guard.js';
import { dataCases } from '../../support/limits/data-cases.js';
import { featureCases } from '../../support/limits/feature-cases.js';
import { loadCases } from '../../support/limits/load-cases.js';
import { LimitedNode, memoryLimitBytes } from '../../support/limits/node.js';
import { type LimitRow, limitRows } from '../../support/limits/page.js';
import { type LimitCases, LimitProbe, type RealNodeCase } from '../../support/limits/probe.js';
import { requestCases } from '../../support/limits/request-cases.js';
import { scanCases } from '../../support/limits/scan-cases.js';
import { peakResidentBytes } from '../../support/real-cluster/process-stats.js';

const cases: LimitCases = { ...dataCases, ...requestCases, ...loadCases, ...scanCases, ...featureCases };
const caseNames = Object.keys(cases);
// The cases share a node, so their order must not depend on the pages: `cached_bytes` includes what leaderless cases leave in their own cache.
const rows = [...limitRows()].sort((a, b) => caseNames.indexOf(a.name) - caseNames.indexOf(b.name));
const selected = new RegExp(process.env.LIMITS ?? '');

async function goPast(
  t: Test,
  node: LimitedNode,
  row: LimitRow,
  { bucket: settings, run }: RealNodeCase,
): Promise<void> {
  const { client } = node;
  const bucket = `b${rows.indexOf(row)}`;
  await client.admin.manage({ op: 'createBucket', name: bucket, ...settings });
  const before = await node.metrics();
  await run(new LimitProbe(t, node, row, bucket));

  const after = await node.metrics();
  for (const name of row.metrics) {
    if (name.endsWith('_total')) t.ok((after.get(name) ?? 0) > (before.get(name) ?? 0), `${name} has risen`);
    else t.ok(after.has(name), `${name} is reported`);
  }
  await client.admin.manage({ op: 'removeBucket', name: bucket });
  await client.put('default', 'last', row.name);
  t.equal((await node.request('kv.get.default.last')).body.toString(), row.name, 'the node still serves');
  const peakBytes = peakResidentBytes(node.pid);
  t.ok(peakBytes <= memoryLimitBytes, `at most ${Math.round(peakBytes / 2 ** 20)} MiB were resident`);
}

t.test('every row of the page has a case, and every case a row', async (t) => {
  t.same(rows.map(({ name }) => name).sort(), Object.keys(cases).sort());
  for (const [name, each] of Object.entries(cases))
    if ('file' in each) t.ok(readFileSync(each.file, 'utf8').includes(each.title), `${name}: ${each.file}`);
});

t.test('a node with a bound on its memory is taken past each limit', async (t) => {
  const node = await LimitedNode.start();
  t.teardown(() => node.stop());
  for (const row of rows.filter(({ name }) => selected.test(name))) {
    const each = cases[row.name];
    if (each === undefined || 'file' in each) continue;
    await t.test(row.name, { timeout: hangGuardMs }, (t) => goPast(t, node, row, each));
    if (node.cluster.pidOf('n1') === undefined)
      throw new Error(`the node ended:\n${node.cluster.logOf('n1').slice(-3000)}`);
  }
});
