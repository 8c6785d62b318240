/**
 * The `nats` package against Ringraft's own reader and writer: in the direct client, in an application's client, and in
 * the lanes of nodes that serve plain requests. The two sides take turns in short slices, and the result is the median
 * of the ratios of neighbouring slices, so that a machine of changing speed favours neither.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { TestCluster } from '../support/cluster.js';
import type { LoadSlice, LoadSliceResult } from './nats-library/load.js';
import type { OptionValues } from './runner/options.js';
import { operationTimeoutMs, runProgram } from './runner/program.js';
import { roundTo, summaryOf } from './runner/statistics.js';

const optionSpecs = {
  slices: { default: 100, min: 1, description: 'pairs of slices for each row' },
  'slice-ms': { default: 60, min: 1, description: 'the length of a slice' },
  deps: { defaults: [1, 2, 3], min: 1, description: "1: nodes, 2: the direct client, 3: an application's client" },
  'in-flight': { default: 256, min: 1, description: 'calls in flight' },
  'value-bytes': { default: 100, min: 1, description: 'the size of a value' },
};
const warmUpMs = 1000;

const pathOf = (name: string): string => fileURLToPath(new URL(`./nats-library/${name}.js`, import.meta.url));
const clusterOptionsFor = (lanes: 'own' | 'nats') => ({ kvd: pathOf('kvd'), environment: { LANES: lanes } });

function nextMessage(child: ChildProcess): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const onExit = (): void => reject(new Error('a load process has exited'));
    child.once('exit', onExit).once('message', (message) => {
      child.off('exit', onExit);
      resolve(message);
    });
  });
}

async function measureSlice(child: ChildProcess, slice: LoadSlice): Promise<number> {
  child.send(slice);
  return ((await nextMessage(child)) as LoadSliceResult).perSecond;
}

/** `own` and `nats` are the arguments of the two load processes. */
async function compare(name: string, own: string[], nats: string[], options: OptionValues<typeof optionSpecs>) {
  const { slices, 'slice-ms': sliceMs, 'in-flight': inFlight, 'value-bytes': valueBytes } = options;
  const children = [own, nats].map((args) => fork(pathOf('load'), [...args, String(valueBytes)]));
  const rows = [];
  try {
    await Promise.all(children.map(nextMessage));
    for (const operation of ['put', 'get'] as const) {
      const sides = children.map((child) => ({ child, rates: [] as number[] }));
      for (const child of children) await measureSlice(child, { operation, inFlight, durationMs: warmUpMs });
      for (let slice = 0; slice < slices; slice++) {
        for (const { child, rates } of slice % 2 === 0 ? sides : [...sides].reverse()) {
          rates.push(await measureSlice(child, { operation, inFlight, durationMs: sliceMs }));
        }
      }
      const [ownRates = [], natsRates = []] = sides.map(({ rates }) => rates);
      rows.push({
        name: `${name}, ${operation}`,
        own: Math.round(summaryOf(ownRates).p50),
        nats: Math.round(summaryOf(natsRates).p50),
        ratio: roundTo(summaryOf(ownRates.map((rate, index) => rate / (natsRates[index] as number))).p50, 2),
      });
    }
    return rows;
  } finally {
    for (const child of children) child.kill();
  }
}

async function compareNodes(url: string, options: OptionValues<typeof optionSpecs>) {
  const natsCluster = await TestCluster.start(clusterOptionsFor('nats'));
  try {
    await natsCluster.untilSettled();
    return await compare('nodes', [url, 'plain', 'own'], [natsCluster.nats.url, 'plain', 'own'], options);
  } finally {
    await natsCluster.stop();
  }
}

runProgram({
  name: 'nats-library',
  summary: "The nats package compared with Ringraft's own reader and writer.",
  optionSpecs,
  clusterOptionsOf: () => clusterOptionsFor('own'),
  async measure({ measuredCluster, options }) {
    await measuredCluster.waitUntilSettled(await measuredCluster.startAll(operationTimeoutMs));
    const { url } = measuredCluster.cluster.nats;
    // The nodes come first, while both clusters are equally fresh.
    const rows = options.deps.includes(1) ? await compareNodes(url, options) : [];
    const compareClients = (client: string) =>
      compare(`${client} client`, [url, client, 'own'], [url, client, 'nats'], options);
    if (options.deps.includes(2)) rows.push(...(await compareClients('direct')));
    if (options.deps.includes(3)) rows.push(...(await compareClients('application')));
    const columns = ['', 'own code', 'nats', 'own / nats'];
    return { sections: [{ title: 'Calls per second', columns, rows: rows.map(Object.values) }], stats: { rows } };
  },
});
