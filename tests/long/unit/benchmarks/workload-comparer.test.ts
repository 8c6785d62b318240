/**
 * Goal: equal clusters get a ratio of 1 on a machine that drifts, and a real difference is found. Method: the real schedule
 * and statistics drive modelled clusters on a simulated clock.
 */
import test from '#ava';
import { seededRandom } from '../../../../src/base/index.js';
import { randomFraction } from '../../../../src/tools/load-generator/index.js';
import { selectWorkloads } from '../../../harness/benchmarks/catalogue.js';
import type { DriverSetting } from '../../../harness/benchmarks/load-process-pool.js';
import type { PeerName } from '../../../harness/benchmarks/peer.js';
import { estimateRatio, type RatioEstimate } from '../../../harness/benchmarks/ratio-estimate.js';
import { type SystemResult, throughputRatioOf } from '../../../harness/benchmarks/results.js';
import { medianRangeOf } from '../../../harness/benchmarks/shared/statistics.js';
import type { BenchmarkWorkload } from '../../../harness/benchmarks/workload.js';
import {
  type ComparisonTimes,
  type Contestant,
  type Turn,
  type TurnRequest,
  WorkloadComparer,
} from '../../../harness/benchmarks/workload-comparer.js';

const [put, get] = selectWorkloads(['put@16', 'get@16'], false) as [BenchmarkWorkload, BenchmarkWorkload];
const times: ComparisonTimes = {
  seconds: 8,
  maxSliceSeconds: 0.2,
  warmupSeconds: 1,
  settleSeconds: 9,
  trialSeconds: 2,
};

type Moment = { readonly cluster: ModelCluster; readonly setting: DriverSetting; readonly machine: ModelMachine };

class ModelMachine {
  nowSeconds = 0;
  previous: ModelCluster | undefined;

  /** `speedAt` is the factor by which a cluster's throughput differs from 1,000 a second. */
  constructor(readonly speedAt: (moment: Moment) => number) {}

  clusters(...names: PeerName[]): ModelCluster[] {
    return names.map((name) => new ModelCluster({ name }, this));
  }
}

class ModelCluster implements Contestant {
  readonly requests: TurnRequest[] = [];
  loadedSeconds = 0;
  loadings = 0;
  latencyMs = 1;

  constructor(
    readonly peer: { readonly name: PeerName },
    private readonly machine: ModelMachine,
  ) {}

  async routes(): Promise<readonly string[]> {
    return ['spread', 'leader'];
  }

  async load(): Promise<Turn> {
    this.loadings++;
    return this.turnOf(1000, 1, { route: 'spread', processes: 1 });
  }

  async run(_: BenchmarkWorkload, request: TurnRequest): Promise<Turn> {
    const machine = this.machine;
    const { setting, leadInSeconds, seconds } = request;
    this.requests.push(request);
    machine.nowSeconds += leadInSeconds + seconds / 2;
    const perSecond = 1000 * machine.speedAt({ cluster: this, setting, machine });
    machine.nowSeconds += seconds / 2;
    machine.previous = this;
    this.loadedSeconds += leadInSeconds + seconds;
    return this.turnOf(perSecond, seconds, setting);
  }

  private turnOf(perSecond: number, seconds: number, setting: DriverSetting): Turn {
    const { latencyMs } = this;
    const latencies = { p50Ms: latencyMs, p99Ms: latencyMs, p999Ms: latencyMs, latencies: [] };
    const usage = { clientCores: 1, clientBusy: 0.9, serverCores: 1, waitedSeconds: 2, waitingCpuSeconds: 0.1 };
    return { perSecond, seconds, setting, errors: {}, missed: 0, ...latencies, ...usage };
  }
}

const newComparer = () => new WorkloadComparer<ModelCluster>(times, 2, 0, new Map());

/** The ratios of plain requests and of the direct client to those of the other build. */
async function ratiosOn(speedAt: ModelMachine['speedAt']): Promise<readonly RatioEstimate[]> {
  const clusters = new ModelMachine(speedAt).clusters('plain', 'ringraft', 'etcd', 'before-plain', 'before');
  const { results } = await newComparer().compare(put, clusters);
  const slicesAt = (index: number) => results.get(clusters[index] as ModelCluster)?.slices?.perSecond ?? [];
  return [0, 1].map((index) => estimateRatio([[slicesAt(index), slicesAt(index + 3)]]) as RatioEstimate);
}

const biases: Readonly<Record<string, ModelMachine['speedAt']>> = {
  'the machine gets 15 % slower every second': ({ machine }) => 0.85 ** machine.nowSeconds,
  'the speed of the machine halves and doubles again': ({ machine }) => 1.5 + Math.sin(machine.nowSeconds / 3) / 2,
  'a cluster needs 20 s of load to reach its speed': ({ cluster }) => Math.min(1, 0.3 + cluster.loadedSeconds / 28),
  'a cluster is a fifth faster right after its own slice': ({ cluster, machine }) =>
    machine.previous === cluster ? 1.2 : 1,
  'one system slows the next slice by a tenth': ({ machine }) => (machine.previous?.peer.name === 'etcd' ? 0.9 : 1),
};

for (const [bias, speedAt] of Object.entries(biases)) {
  test(`equal clusters are within 2 % of each other if ${bias}`, async (t) => {
    for (const { throughput } of await ratiosOn(speedAt)) t.true(Math.abs(throughput - 1) < 0.02, `${throughput}`);
  });
}

/** The speed wanders between 1 and 2, each slice varies by 10 %, and one slice in 30 stalls. */
function noisyMachine(seed: number): ModelMachine['speedAt'] {
  const random = seededRandom(seed);
  let level = 1.5;
  return () => {
    level = Math.min(2, Math.max(1, level + 0.2 * (randomFraction(random) - 0.5)));
    return level * (0.9 + 0.2 * randomFraction(random)) * (randomFraction(random) < 1 / 30 ? 0.3 : 1);
  };
}

test('on a noisy machine, equality and a gain of 15 % are found within 7 %, and the intervals cover them', async (t) => {
  const gain = 1.15;
  const errors: number[] = [];
  const intervals: (readonly [number, number])[] = [];
  for (let seed = 1; seed <= 25; seed++) {
    const speedAt = noisyMachine(seed);
    const ratios = await ratiosOn((moment) => speedAt(moment) * (moment.cluster.peer.name === 'ringraft' ? gain : 1));
    for (const [index, { throughput, interval: [low, high] = [0, 0] }] of ratios.entries()) {
      const trueRatio = index === 0 ? 1 : gain;
      errors.push(throughput / trueRatio);
      intervals.push([low / trueRatio, high / trueRatio]);
    }
  }
  const { min, max } = medianRangeOf(errors);
  t.true(min > 0.93 && max < 1.07, `${min} to ${max}`);
  const coveringCount = intervals.filter(([low, high]) => low <= 1 && 1 <= high).length;
  t.true(coveringCount >= 45, `${coveringCount} of ${intervals.length}`);
  t.true(medianRangeOf(intervals.map(([low, high]) => high / low)).median < 1.12);
});

test('two builds get the same turns, even if each would choose another setting', async (t) => {
  const machine = new ModelMachine(({ cluster, setting }) => {
    const leaderGain = cluster.peer.name === 'before' ? 1.3 : 0.9;
    return (setting.route === 'leader' ? leaderGain : 1) * setting.processes;
  });
  const [own, other] = machine.clusters('ringraft', 'before') as [ModelCluster, ModelCluster];
  other.latencyMs = 50;
  const { results } = await newComparer().compare(put, [own, other]);
  t.deepEqual(own.requests, other.requests);
  t.like(results.get(own), { setting: { route: 'leader', processes: 2 }, slices: { seconds: 0.5 } });
  t.is(new Set(own.requests.slice(-40).map(({ seed }) => seed)).size, 40);
});

test('a machine that gets faster does not decide the setting', async (t) => {
  const speedAt: ModelMachine['speedAt'] = ({ machine, setting }) =>
    1.1 ** machine.nowSeconds * (setting.route === 'spread' && setting.processes === 1 ? 1.05 : 1);
  const { results } = await newComparer().compare(put, new ModelMachine(speedAt).clusters('etcd'));
  t.deepEqual([...results.values()][0]?.setting, { route: 'spread', processes: 1 });
});

test('a dataset is loaded once, and a cluster settles once for each mix', async (t) => {
  const [cluster] = new ModelMachine(() => 1).clusters('etcd') as [ModelCluster];
  const setting = { route: 'spread', processes: 1 };
  const settings = new Map([put, get].map(({ name }) => [`etcd ${name}`, setting]));
  const comparer = new WorkloadComparer<ModelCluster>(times, 2, 0, settings);
  const totals: number[] = [];
  for (const workload of [put, get, put]) {
    cluster.loadedSeconds = 0;
    await comparer.compare(workload, [cluster]);
    totals.push(Number(cluster.loadedSeconds.toFixed(1)));
  }
  // The warm-up and the slices with their lead-in take 10.6 s.
  t.deepEqual(totals, [19.6, 13.6, 10.6]);
  t.is(cluster.loadings, 1);
});

test('a cluster that fails or never answers has no result, and the others keep theirs', async (t) => {
  const machine = new ModelMachine(({ cluster }) => {
    if (cluster.peer.name === 'before' && cluster.loadedSeconds > 20) throw new Error('a load process has ended');
    return cluster.peer.name === 'etcd' ? 0 : 1;
  });
  const { results, failures } = await newComparer().compare(put, machine.clusters('ringraft', 'etcd', 'before'));
  t.deepEqual(
    [...failures.keys()].map(({ peer }) => peer.name),
    ['before', 'etcd'],
  );
  t.deepEqual(
    [...results].map(([{ peer }, { slices }]) => [
      peer.name,
      slices?.perSecond.length,
      slices?.waitingCores.toFixed(2),
    ]),
    [['ringraft', 40, '0.05']],
  );
});

test('light load comes first, meets clusters that nothing has warmed up, and is compared by latency', async (t) => {
  const [light] = selectWorkloads(['put@1', 'light-put'], false) as [BenchmarkWorkload];
  t.is(light.name, 'light-put');
  const clusters = new ModelMachine(() => 1).clusters('plain', 'etcd');
  const [plain, etcd] = clusters as [ModelCluster, ModelCluster];
  plain.latencyMs = 2;
  const { results } = await newComparer().compare(light, clusters);
  t.is(plain.requests.length, times.seconds / times.maxSliceSeconds);
  const resultOf = (cluster: ModelCluster) => ({ repeats: [results.get(cluster)] }) as unknown as SystemResult;
  t.is(throughputRatioOf(resultOf(plain), resultOf(etcd))?.throughput, 0.5);
});
