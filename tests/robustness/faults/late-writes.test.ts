/**
 * Goal: a leaderless write that was sent into a partition, and then retried on another node, is not applied when the
 * partition heals, because it would replace later writes. Method: both sides of a real partition write the same keys
 * without a causal context.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import type { NodeId } from '../../../src/base/index.js';
import { connect } from '../../../src/client/connection/index.js';
import { runBucketCommand } from '../../../src/router/admin-tasks/index.js';
import { brokerOf, injectFault, removeFault } from '../../../src/tools/faults/index.js';
import {
  killLocalCluster,
  type LocalState,
  localFaultTarget,
  planProxyNetwork,
  realSystem,
  serverUrlsOf,
  startLocalCluster,
  waitUntilReady,
} from '../../../src/tools/local-cluster/index.js';
import { inDirectory } from '../../support/temporary-directory.js';
import { until } from '../../support/until.js';

const timeoutMs = 60_000;
const connectTo = (state: LocalState, node?: NodeId) =>
  connect({ config: undefined, servers: serverUrlsOf(state), cluster: state.cluster, timeoutMs, node });

/** The cluster stops before its directory is removed, because the directory records its processes. */
const withCluster = (work: (stateDirectory: string, state: LocalState) => Promise<void>) =>
  inDirectory('late', async (stateDirectory) => {
    const configPath = join(stateDirectory, 'some.config.json');
    writeFileSync(configPath, JSON.stringify({ cluster: 'late', nodes: ['n1', 'n2', 'n3'].map((id) => ({ id })) }));
    const options = {
      configPath,
      stateDirectory,
      port: 0,
      shards: 4,
      fresh: true,
      planNetwork: planProxyNetwork,
    } as const;
    try {
      await work(stateDirectory, await startLocalCluster(options, process.env));
    } finally {
      await killLocalCluster(stateDirectory);
    }
  });

t.test('the writes of both sides of a partition are there when it heals', (t) =>
  withCluster(async (stateDirectory, state) => {
    await waitUntilReady(stateDirectory, state, (ready) => connectTo(ready));
    const beside = async (node: string, only?: NodeId) => {
      const client = await connectTo(
        { ...state, brokers: state.brokers.filter(({ name }) => name === brokerOf(node)) },
        only,
      );
      t.teardown(() => client.close());
      return client;
    };
    const [here, there] = await Promise.all([beside('n1'), beside('n2')]);
    await runBucketCommand(here, { op: 'createBucket', name: 'carts', mode: 'leaderless' }, timeoutMs);
    const keys = Array.from({ length: 20 }, (_, at) => `cart ${at}`);
    const putAll = (client: typeof here, value: string) =>
      Promise.all(keys.map((key) => client.put('carts', key, value, { timeoutMs })));
    await putAll(here, 'old');
    // A node that is partitioned before it learns of a bucket accepts no write to it.
    for (const { id } of state.nodes) await (await beside(id, id as NodeId)).get('carts', 'cart 0', { timeoutMs });

    const ground = localFaultTarget(stateDirectory, state, realSystem);
    const groups = [['n1'], ['n2', 'n3']];
    const split = await injectFault(
      ground,
      { kind: 'split', groups },
      { evidenceTimeoutMs: timeoutMs, requiresEvidence: true },
    );
    await Promise.all([putAll(here, 'one'), putAll(there, 'two')]);
    await removeFault(ground, split);

    for (const client of [here, there]) {
      for (const key of keys) {
        const values = await until(`${key} has two siblings`, async () => {
          const { siblings = [] } = (await client.get('carts', key)) ?? {};
          return siblings.length >= 2 && siblings.map(String);
        });
        t.same([...values].sort(), ['one', 'two'], key);
      }
    }
  }),
);
