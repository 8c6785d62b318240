/**
 * Goal: the report matches the measurements. Method: made-up repeats, and the tables, docs page and chart generated
 * from them.
 */
import test from '#ava';
import { colorsFor } from '../../../../src/tools/terminal/index.js';
import {
  type BenchmarkComparison,
  drawChart,
  formatBenchmarksPage,
  formatPerformanceSummary,
  formatReadmeTable,
  formatTables,
  parseComparison,
  ResultCollector,
  replaceGeneratedText,
  selectWorkloads,
} from '../../../harness/benchmarks/index.js';

type Repeat = Parameters<ResultCollector['add']>[2];

const repeat = (perSecond: number, more: Partial<Repeat> = {}): Repeat => ({
  perSecond,
  p50Ms: 1000 / perSecond,
  p99Ms: 4000 / perSecond,
  p999Ms: 5000 / perSecond,
  errors: {},
  missed: 0,
  clientCores: 0.4,
  clientBusy: 0.5,
  serverCores: 1.5,
  residentMb: { n1: 100, n2: 110 },
  setting: { route: 'leader', processes: 1 },
  ...more,
});

const workloads = selectWorkloads(['put@1', 'put@256', 'ycsb-e'], false);

function comparison(): BenchmarkComparison {
  const book = new ResultCollector();
  for (const perSecond of [900, 1000, 1300]) book.add('put@1', 'ringraft', repeat(perSecond), undefined);
  for (const perSecond of [260, 240, 250])
    book.add('put@1', 'etcd', repeat(perSecond, { errors: { TIMEOUT: 2 } }), 'in its own way');
  book.add('put@1', 'jetstream', repeat(2000, { missed: 3, clientBusy: 0.97, clientCores: 0.9 }), undefined);
  // Busy because the servers take the CPU.
  book.add('put@256', 'ringraft', repeat(20_000, { clientBusy: 0.97 }), undefined);
  book.addNote('ycsb-e@256', 'JetStream KV has no scans');
  const system = { version: '1', deployment: 'three of them', client: 'its own' };
  return book.comparison(
    {
      command: 'npm run bench:compare --',
      date: '2026-01-01',
      machine: { processor: 'a processor', cores: 2, memoryGb: 8, system: 'Linux', disk: 'ext4', node: 'v20' },
      systems: [
        { name: 'ringraft', title: 'Ringraft', ...system },
        { name: 'etcd', title: 'etcd', ...system },
        { name: 'jetstream', title: 'JetStream KV', ...system },
      ],
      repeats: 3,
      seconds: 5,
      shards: 16,
      skipped: ['something: not installed'],
    },
    workloads,
  );
}

test('results are medians, with their minimum and maximum', (t) => {
  const [put] = comparison().workloads;
  t.like(put?.results.ringraft, {
    perSecond: 1000,
    p50Ms: 1,
    p99Ms: 4,
    p999Ms: 5,
    errors: 0,
    residentMb: 210,
    serverCores: 1.5,
  });
  t.deepEqual(put?.results.ringraft?.range.perSecond, [900, 1300]);
  t.is(put?.results.ringraft?.serverMicrosPerOperation, 1500);
  t.is(put?.results.ringraft?.repeats.length, 3);
  t.like(put?.results.etcd, { perSecond: 250, errors: 6, remark: 'in its own way' });
});

test("ratios are Ringraft's result divided by the other system's", (t) => {
  const [put, single] = comparison().workloads;
  t.deepEqual(put?.ratios, {
    etcd: { throughput: 4, p50: 0.25, p99: 0.25 },
    jetstream: { throughput: 0.5, p50: 2, p99: 2 },
  });
  t.deepEqual(single?.ratios, {});
});

test('beside another build, each client is compared with the same client there', (t) => {
  const book = new ResultCollector();
  const rates = { plain: 300, 'no-leaf-plain': 150, ringraft: 900, before: 1000, 'before-plain': 100, etcd: 200 };
  const names = Object.keys(rates) as (keyof typeof rates)[];
  for (const name of names) book.add('put@1', name, repeat(rates[name]), undefined);
  const systems = names.map((name) => ({ name, title: name, version: '1', deployment: '', client: '' }));
  const text = formatTables(
    book.comparison({ ...comparison().meta, systems }, workloads),
    colorsFor(process.stdout, { NO_COLOR: '1' }),
  );
  t.regex(
    text.replaceAll(/ +/g, ' '),
    /ETCD\nplain put@1 3.00 1.50\nno-leaf-plain put@1 1.50 0.75\nringraft put@1 0.90 4.50\n\n/,
  );
});

test('ratios come from slices of the same repeat, and every output gives their intervals', (t) => {
  const book = new ResultCollector();
  const add = (name: 'ringraft' | 'before' | 'etcd', index: number, rate: number): void => {
    const slices = { repeat: index, seconds: 0.25, perSecond: [rate, rate, rate, rate], waitingCores: 0.03 };
    book.add('put@1', name, repeat(rate, { slices }), undefined);
  };
  // The machine is three times as fast in the second repeat, and the other build has failed in the first.
  add('ringraft', 0, 1000);
  add('etcd', 0, 500);
  add('ringraft', 1, 3000);
  add('etcd', 1, 1500);
  add('before', 1, 3000);
  const systems = (['ringraft', 'etcd', 'before'] as const).map((name) => ({
    name,
    title: name,
    version: '1',
    deployment: '',
    client: '',
  }));
  const sliced = book.comparison({ ...comparison().meta, systems, repeats: 2, seconds: 1, slices: 4 }, workloads);
  t.like(sliced.workloads[0]?.ratios.etcd, { throughput: 2, interval: [2, 2] });
  t.deepEqual(sliced.workloads[0]?.ratiosToOtherBuild, { ringraft: { throughput: 1, interval: [1, 1] } });
  const text = formatTables(sliced, colorsFor({}, {}));
  t.regex(text, /\nringraft +put@1 +1\.00 \(1\.00 to 1\.00\) +2\.00 \(2\.00 to 2\.00\)\n/);
  t.regex(text, / 1\.50 +0\.03 /);
  t.regex(formatBenchmarksPage(sliced, []), /\| put@1 \| 2\.00 \(2\.00 to 2\.00\) \|/);
  t.regex(formatBenchmarksPage(sliced, []), /ringraft: 0\.03; etcd: 0\.03/);
  t.regex(formatPerformanceSummary(sliced), /2 repeats of 4 alternating slices of 0\.25 s/);
});

test('an application is compared with the etcd that has TLS, and the direct client with the other', (t) => {
  const book = new ResultCollector();
  const rates = { application: 300, ringraft: 800, etcd: 200, 'etcd-tls': 100, 'before-application': 150, before: 800 };
  const systems = (Object.keys(rates) as (keyof typeof rates)[]).map((name) => {
    book.add('put@1', name, repeat(rates[name]), undefined);
    return { name, title: name, version: '1', deployment: '', client: '' };
  });
  const compared = book.comparison({ ...comparison().meta, systems, slices: 4 }, workloads);
  t.regex(
    formatTables(compared, colorsFor({}, {})),
    /\napplication +put@1 +2\.00 +3\.00\nringraft +put@1 +1\.00 +4\.00\n/,
  );
  t.regex(formatBenchmarksPage(compared, []), /\| put@1 \| 3\.00 \| 4\.00 \| 1\.50 \| 4\.00 \|/);
});

test('the results of an earlier version are not described as slices', (t) => {
  const earlier = comparison();
  for (const text of [
    formatTables(earlier, colorsFor({}, {})),
    formatBenchmarksPage(earlier, []),
    formatPerformanceSummary(earlier),
  ]) {
    t.regex(text, /3 repeats of 5 s/);
    t.notRegex(text, /(alternating|neighbouring) slices/);
  }
});

test('a workload without a result has a note, or is left out', (t) => {
  t.deepEqual(
    comparison().workloads.map(({ workload, notes }) => [workload, notes]),
    [
      ['put@1', []],
      ['put@256', []],
      ['ycsb-e@256', ['JetStream KV has no scans']],
    ],
  );
});

test('the tables show results, errors and caveats', (t) => {
  const text = formatTables(comparison(), colorsFor({}, {}));
  t.regex(text, /put@1 +Ringraft +1,000 +900-1,300 +1\.00 +4\.00 +5\.00 +- /);
  t.regex(text, /\n +etcd +250 +240-260 .* 4\.00 .* 6\n/);
  t.regex(text, /\nput@1 +JetStream KV +2,000 +- .* 0\.50 .* 0, 3 missed\n/);
  t.regex(text, /note: etcd: errors were TIMEOUT \(put@1\)/);
  t.regex(text, /note: jetstream: its load processes were saturated.*\(put@1\)/);
  t.notRegex(text, /note: ringraft/);
  t.regex(text, /note: JetStream KV has no scans \(ycsb-e@256\)/);
  t.regex(text, /left out: something: not installed/);
});

test('only the generated part of the page is replaced', (t) => {
  const page = `# Title\n\nwords\n\n<!-- figures: written by bench:compare -- --docs -->\nstale words\n<!-- end of figures -->\n\nmore\n`;
  const stats = formatBenchmarksPage(comparison(), ['throughput']);
  const once = replaceGeneratedText(page, stats);
  t.is(replaceGeneratedText(once, stats), once);
  t.true(once.startsWith('# Title\n\nwords\n') && once.endsWith('<!-- end of figures -->\n\nmore\n'));
  t.false(once.includes('stale words'));
  t.regex(once, /\| put@1 \| \*\*1,000\*\* \(900 to 1,300\) \| 250 \(240 to 260\) \| 2,000 \|/);
  t.regex(once, /\| put@1 \| 1\.00 \/ 4\.00 \/ 5\.00; 1500 \| 4\.00 \/ 16\.0 \/ 20\.0; 6000 \|/);
  t.regex(once, /\| put@256 \| 20,000 \| - \| - \|/);
  t.regex(once, /!\[.*\]\(benchmarks-throughput\.svg\)/);
  t.throws(() => replaceGeneratedText('# Title', stats), { message: /no place for figures/ });
});

test('JSON output is parsed even with the lines of npm run before it', (t) => {
  const printed = JSON.stringify(comparison());
  t.deepEqual(
    parseComparison(`\n> ringraft@0.1.0 bench:compare\n> node a.mjs -o json\n\n${printed}\n`),
    parseComparison(printed),
  );
});

test('the chart has a bar for every result', async (t) => {
  const svg = (await drawChart(comparison(), 'throughput')) ?? '';
  t.regex(svg, /^<svg /);
  for (const text of ['Ringraft', 'etcd', 'JetStream KV', '1k', '250', '20k']) t.true(svg.includes(`>${text}<`), text);
  t.is(await drawChart({ ...comparison(), workloads: [] }, 'latency'), undefined);
});

/** All four systems, with one workload at the common consistency level and one at a weaker level. */
function comparisonOfAll(otherLoad = 0, client: 'ringraft' | 'plain' = 'ringraft'): BenchmarkComparison {
  const book = new ResultCollector();
  const perSecond = { ringraft: 1000, plain: 1000, etcd: 2000, 'jetstream-sync': 500, jetstream: 9000 } as const;
  const names = [client, 'etcd', 'jetstream-sync', 'jetstream'] as const;
  for (const workload of ['put@1', 'stale-get@1']) {
    for (const name of names) book.add(workload, name, repeat(perSecond[name]), undefined);
  }
  const systems = names.map((name) => ({
    name,
    title: `${name} here`,
    version: '1.2.3',
    deployment: `three of ${name}`,
    client: 'its own',
  }));
  const { meta } = comparison();
  return book.comparison({ ...meta, systems, otherLoad }, selectWorkloads(['put@1', 'stale-get@1'], false));
}

test('systems with equal guarantees come first, and weaker ones follow with a label', (t) => {
  const inOrder = (text: string, ...parts: readonly RegExp[]): void => {
    const places = parts.map((part) => text.search(part));
    t.false(places.includes(-1), `${places}`);
    t.deepEqual(
      places,
      [...places].sort((a, b) => a - b),
    );
  };
  const shipped = / jetstream here +9,000 /;
  inOrder(
    formatTables(comparisonOfAll(), colorsFor({}, {})),
    /EQUAL/,
    / etcd here +2,000 /,
    /sync here +500 /,
    /WEAKER/,
    shipped,
  );
  const page = formatBenchmarksPage(comparisonOfAll(), []);
  inOrder(
    page,
    /- Equal promises: /,
    /- Weaker promises: /,
    /\| workload \| ringraft here \| etcd here \| jetstream-sync here \| jetstream here \(weaker\) \|/,
    /\| put@1 \| 1,000 \| \*\*2,000\*\* \| 500 \| 9,000 \|/,
    /\| stale-get@1 \(weaker\) \| 1,000 \| 2,000 \| 500 \| \*\*9,000\*\* \|/,
  );
  t.regex(page, /\| etcd here \| 1\.2\.3 \| three of etcd \| its own \|/);
});

test('the README compares the systems that sync every write, and shows the fastest in bold', (t) => {
  const text = formatReadmeTable(comparisonOfAll(0, 'plain'));
  t.regex(text, /2 cores \| plain here \| etcd here \| jetstream-sync here \|\n/);
  t.regex(text, /\| put, one at a time \| 1,000 \| \*\*2,000\*\* \| 500 \|$/m);
  t.notRegex(text, /stale/);
});

test('the performance page names versions and machine, and has throughput and latency', (t) => {
  const text = formatPerformanceSummary(comparisonOfAll());
  t.regex(text, /Versions: ringraft 1\.2\.3, etcd 1\.2\.3.*\n- Machine: .*2 cores/);
  t.regex(text, /\| put, one at a time \| 1,000 \| \*\*2,000\*\* \| 500 \| 9,000 \|/);
  t.regex(text, /\| jetstream here \(weaker promise\) \|\n/);
  t.regex(text, /\| put, one at a time \| 1\.00 \(4\.00\) \|/);
});

test('a secondary workload has a row only in the throughput table of the performance page', (t) => {
  const book = new ResultCollector();
  for (const workload of ['put@1', 'put@64/64KiB']) book.add(workload, 'plain', repeat(1000), undefined);
  const both = book.comparison(comparisonOfAll(0, 'plain').meta, selectWorkloads(['put@1', 'put@64/64KiB'], false));
  const labelsIn = (text: string) => text.match(/(?<=^\| )put[^|]*(?= \|)/gm);
  t.deepEqual(labelsIn(formatReadmeTable(both)), ['put, one at a time']);
  t.deepEqual(labelsIn(formatPerformanceSummary(both)), ['put, one at a time', 'put of 64 KiB', 'put, one at a time']);
});

test('a faster system without a column leaves the bold to one that is shown', (t) => {
  const book = new ResultCollector();
  book.add('put@1', 'plain', repeat(1000), undefined);
  book.add('put@1', 'etcd', repeat(500), undefined);
  book.add('put@1', 'before', repeat(2000), undefined);
  const all = book.comparison(comparisonOfAll(0, 'plain').meta, selectWorkloads(['put@1'], false));
  for (const text of [formatReadmeTable(all), formatPerformanceSummary(all)])
    t.regex(text, /\| \*\*1,000\*\* \| 500 \|$/m);
});

test('results from a busy machine carry a warning in every output', (t) => {
  const busy = comparisonOfAll(5);
  for (const text of [
    formatTables(busy, colorsFor({}, {})),
    formatBenchmarksPage(busy, []),
    formatReadmeTable(busy),
    formatPerformanceSummary(busy),
  ]) {
    t.regex(text, /other work \(a load of 5 /);
  }
  t.notRegex(formatReadmeTable(comparisonOfAll(0.3)), /other work/);
});

test('bars with values below 1 start at the bottom of their panel like all others', async (t) => {
  const svg = (await drawChart(comparisonOfAll(), 'latency')) ?? '';
  const heights = [...svg.matchAll(/<path d="M[\d.]+ [\d.]+l[\d.]+ 0l0 (-?[\d.]+)l[^>]* ecmeta_ssr_type="chart"/g)].map(
    ([, height]) => Number(height),
  );
  // Three bars with equal guarantees, two for Ringraft and JetStream as shipped, and four for stale reads. In SVG, y
  // decreases upwards.
  t.is(heights.length, 9);
  t.true(
    heights.every((height) => height < 0),
    `${heights}`,
  );
});
