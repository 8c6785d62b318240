/**
 * Goal: a packed cluster spreads its leaders when it is saturated, and packs them again when the load falls; no request
 * fails meanwhile. Method: three nodes on three nats-servers, as `kvctl up` starts them. Each caller writes and reads a
 * key of its own, by plain requests without retries or with an application's client. The load, the settings and the
 * thresholds are real. The minutes that the manager waits are cut to seconds, and the nodes claim to have a host each.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from '#tap';
import { emptyBytes, messageOf } from '../../../../src/base/index.js';
import { connectRequests } from '../../../../src/client/api/index.js';
import { connectClient, type DirectClient } from '../../../../src/client/direct/index.js';
import { connectNats } from '../../../../src/protocol/transport/index.js';
import { type ClusterMap, leadersViewOf } from '../../../../src/protocol/wire/index.js';
import {
  kvdPath,
  realSystem,
  serverUrlsOf,
  startLocalCluster,
  stopLocalCluster,
} from '../../../../src/tools/local-cluster/index.js';
import { bucketName } from '../../../harness/benchmarks/ringraft/client.js';
import { connectPlain } from '../../../harness/benchmarks/ringraft/plain-client.js';
import { checkSettled } from '../../../support/real-cluster/settled.js';
import { shortTimeoutBuild } from '../../../support/short-timeout-build.js';
import { inDirectory } from '../../../support/temporary-directory.js';
import { until } from '../../../support/until.js';

const nodeIds = ['n1', 'n2', 'n3'];
const callersPerClient = 512;
const lightCallersPerClient = 2;
/** Gets cost the followers little, so the leading node is the one that saturates. */
const getsPerPut = 9;

type KeyAccess = {
  put(key: string, value: Buffer): Promise<unknown>;
  get(key: string): Promise<Uint8Array | undefined>;
};

class Callers {
  /** The callers of each client beyond this number end. */
  count = callersPerClient;
  requests = 0;
  /** The number of failed requests and wrong values, by client and message. */
  readonly faults: Record<string, number> = {};
  private readonly loops: Promise<void>[] = [];

  start(name: string, client: KeyAccess): void {
    for (let index = 0; index < this.count; index++) this.loops.push(this.run(name, client, index));
  }

  async stop(): Promise<void> {
    this.count = 0;
    await Promise.all(this.loops);
  }

  private async run(name: string, client: KeyAccess, index: number): Promise<void> {
    const key = `${name}-${index}`;
    for (let version = 0; index < this.count; version++) {
      const value = Buffer.from(`${key} ${version}`.padEnd(256));
      try {
        await client.put(key, value);
        for (let gets = 0; gets < getsPerPut; gets++)
          if (!value.equals((await client.get(key)) ?? emptyBytes)) throw new Error('a get missed the put before it');
        this.requests += 1 + getsPerPut;
      } catch (error) {
        const fault = `${name}: ${messageOf(error)}`;
        this.faults[fault] = (this.faults[fault] ?? 0) + 1;
      }
    }
  }
}

/** Runs the nodes from `kvd` in V8's interpreter. Otherwise the callers or the machine saturate before a node does. */
const withSlowNodes = (kvd: string): typeof realSystem => ({
  ...realSystem,
  processes: {
    ...realSystem.processes,
    start(command, args, ...rest) {
      const slowArgs = args.flatMap((arg) => (arg === kvdPath() ? ['--max-opt=0', kvd] : [arg]));
      return realSystem.processes.start(command, slowArgs, ...rest);
    },
  },
});

/** Waits until the leaders are where the mode puts them, and the nodes receive accordingly. */
function untilLeadersAre(mode: 'packed' | 'spread', admin: DirectClient): Promise<ClusterMap> {
  return until(`the leaders are ${mode}`, async () => {
    const { map } = await admin.map();
    if (map.leadership?.mode !== mode) return false;
    const statuses = await Promise.all(nodeIds.map((id) => admin.admin.nodeStatus(id)));
    const leading = statuses.filter(({ shards }) =>
      shards.some(({ shardId, role }) => role === 'leader' && map.shards.some(({ id }) => id === shardId)),
    );
    const receiving = statuses.filter(({ reception }) => reception?.role === 'receiver');
    const expected = mode === 'packed' ? 1 : nodeIds.length;
    return leading.length === expected && receiving.length === expected && (await checkSettled(admin)) && map;
  });
}

t.test('a saturated cluster spreads its leaders and packs them again, and no request fails', (t) =>
  inDirectory('saturation', async (stateDirectory) => {
    const { kvd, remove } = shortTimeoutBuild({
      'node/cluster/leaders/saturation.ts': { spreadAfterMs: 5000, packAfterMs: 5000 },
    });
    const configPath = join(stateDirectory, 'cluster.config.json');
    const nodes = nodeIds.map((id) => ({ id, zone: `zone-${id}`, host: `host-${id}` }));
    const buckets = [{ name: bucketName, id: 1 }];
    writeFileSync(configPath, JSON.stringify({ cluster: 'test', nodes, buckets, jetstreamDefault: true }));
    const endings: (() => unknown)[] = [() => stopLocalCluster(stateDirectory), remove];
    try {
      const options = { configPath, stateDirectory, port: 0, fresh: true, brokers: 3 };
      const urls = serverUrlsOf(await startLocalCluster(options, process.env, withSlowNodes(kvd)));
      const connectBus = (url: string) => connectNats({ servers: [url], name: 'test' }, ['client']);
      const admin = await until('a node responds', async () =>
        connectClient(await connectBus(urls[0] as string), { cluster: 'test', timeoutMs: 30_000, ownsBus: true }),
      );
      endings.unshift(() => admin.close());
      await untilLeadersAre('packed', admin);

      const plain = await connectPlain(urls, connectBus);
      const application = connectRequests(await connectBus(urls[1] as string), { prefix: 'kv', ownsBus: true });
      const callers = new Callers();
      endings.unshift(callers.stop.bind(callers), plain.close.bind(plain), application.close.bind(application));
      callers.start('plain', { put: plain.put, get: (key) => plain.get(key, 'linearizable') });
      callers.start('application', {
        put: (key, value) => application.put(bucketName, key, value),
        get: async (key) => (await application.get(bucketName, key))?.value,
      });

      for (const mode of ['spread', 'packed'] as const) {
        const { reason, message } = leadersViewOf(await untilLeadersAre(mode, admin));
        t.equal(reason, mode === 'spread' ? 'load' : 'fits', `${message}, after ${callers.requests} requests`);
        const { requests } = callers;
        await until('the callers go on', () => callers.requests >= requests + 4 * (1 + getsPerPut) * callers.count);
        callers.count = lightCallersPerClient;
      }
      await callers.stop();
      t.same(callers.faults, {});
    } finally {
      for (const end of endings) await Promise.resolve(end()).catch((error) => t.error(error));
    }
  }),
);
