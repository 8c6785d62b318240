/** `startTestCluster`: a real, throw-away cluster for the tests of an application. */
import { checkArgument, optionKinds, RingraftError, withOwnProperties } from '../../base/index.js';
import {
  type BucketSettings,
  connect,
  type EnsureBucketOptions,
  type Store,
  type StoreOptions,
} from '../../client/sdk/index.js';
import { buildClusterPlan, parseShardChoice } from './plan.js';
import { SupervisorClient } from './supervisor-client.js';

/** What an index is over, such as `$.email` or `key:2`. */
export type TestIndex = string | { readonly on: string; readonly unique?: boolean };

/** The settings of `createBucket`, and the bucket's indexes: by name, or as the list that `ensureBucket` takes. */
export type TestBucket = BucketSettings & {
  readonly indexes?: Readonly<Record<string, TestIndex>> | EnsureBucketOptions['indexes'];
};

export type TestSecurity = {
  /**
   * The grants of each application, as for `kvctl init --app`: a bucket such as `orders`, or some of its keys, such as
   * `carts.web.>`. A grant creates no bucket.
   */
  readonly applications?: Readonly<Record<string, readonly string[]>>;
};

export type TestClusterOptions = {
  /** 1 to 9. From 3 on, every shard has three replicas. Default: 3. */
  readonly nodes?: number;
  /** 1 to 256. Default: 4. */
  readonly shards?: number;
  /** The buckets by name, beside `default`. A reset creates them again. */
  readonly buckets?: Readonly<Record<string, TestBucket>>;
  /** Whether NATS requires TLS and a login, with the permissions that `kvctl init --secure` generates. */
  readonly secure?: boolean | TestSecurity;
};

/** The options with which `connect` reaches a test cluster. `config` is a path that `kvctl --config` takes too. */
export type TestLogin = { readonly servers: string; readonly config: string };

export type TestConnectOptions = Omit<StoreOptions, 'servers' | 'config' | 'connection'> & {
  /** The application whose login is used. Default: the administrator's login. */
  readonly application?: string;
};

/** A shard, by its id or by one of its keys. The default bucket is `default`. */
export type TestShard = { readonly bucket?: string; readonly key: string | Uint8Array } | { readonly shard: number };

export type TestCluster = {
  /** The URL of the cluster's NATS server. */
  readonly url: string;
  /** The ids of the nodes: `n1`, `n2` and so on. */
  readonly nodes: readonly string[];
  /** The temporary directory, which has a log for each process. */
  readonly directory: string;
  /** Connects a client, which stays connected across resets and is closed by `stop`. */
  connect(options?: TestConnectOptions): Promise<Store>;
  /** The login of an application or, without a name, of the administrator, for code that connects by itself. */
  login(application?: string): TestLogin;
  /**
   * Heals all faults, and replaces all buckets by empty ones with the settings and indexes of the options. That removes
   * keys, history, leases, locks and request ids. Unique indexes are enforced once it resolves.
   *
   * - Watches and local replicas end with NOT_FOUND, or get a `reset` event if they were between two requests.
   * - Other work that a test leaves running, such as a wait for a lock, continues in the new buckets.
   * - Revisions keep rising, except in ordered buckets. Split shards and cluster settings stay as they are.
   * - An administrator's client that this cluster's `connect` did not create learns of the reset with its next call.
   *   Make one before you inject a fault, or its first write may fail with NOT_FOUND.
   */
  reset(): Promise<void>;
  /** The node that leads the shard, by default the first one. Waits for an election. */
  leaderOf(shard?: TestShard): Promise<string>;
  /** Kills the node that leads the shard, by default the first one, and returns its id. */
  killLeader(shard?: TestShard): Promise<string>;
  /** Kills a node with SIGKILL. Its data stays. */
  kill(node: string): Promise<void>;
  /** Starts a node again, after killing it if it runs. Resolves once it responds, unless it is cut off. */
  restart(node: string): Promise<void>;
  /** Cuts each of these nodes off from all other nodes and all clients. Its connections stay open and deliver nothing. */
  partition(...nodes: [string, ...string[]]): Promise<void>;
  /** Ends all partitions and restarts killed nodes. Resolves once all nodes know the leaders of their shards. */
  heal(): Promise<void>;
  /** Closes the clients of `connect`, ends all processes and removes the directory. */
  stop(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
};

function checkedNode(node: string | undefined): string {
  checkArgument('a node', node, optionKinds.text);
  return node as string;
}

/**
 * Starts nats-server and the nodes, and resolves once the buckets can be used. They all end when this process does, even by SIGKILL.
 * Rejects with UNREACHABLE if nats-server is not installed.
 */
export async function startTestCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  const plan = buildClusterPlan(options);
  const supervisor = new SupervisorClient(plan.directory);
  const { url, adminConfig, applicationConfigs } = await supervisor.call('start', plan).catch(async (error) => {
    await supervisor.stop();
    throw error;
  });
  const clients: Promise<Store>[] = [];

  function login(application?: string): TestLogin {
    supervisor.checkOpen();
    if (application === undefined) return { servers: url, config: adminConfig };
    const config = Object.hasOwn(applicationConfigs, application) ? applicationConfigs[application] : undefined;
    if (config !== undefined) return { servers: url, config };
    const message = `the test cluster has no application ${JSON.stringify(application)}. Add it to the option secure.applications`;
    throw new RingraftError('BAD_REQUEST', message);
  }

  /**
   * An administrator's client caches the ids of buckets. If its first write after a reset went to a node that has failed since, the outcome
   * would be unknown and the write could not move on to the new bucket. So the cache is refreshed here. Other clients have no `admin`.
   */
  async function reset(): Promise<void> {
    await supervisor.call('reset');
    await Promise.allSettled(clients.map(async (client) => (await client).admin.map()));
  }

  async function stop(): Promise<void> {
    await Promise.allSettled(clients.splice(0).map(async (client) => (await client).close()));
    await supervisor.stop();
  }

  return {
    url,
    nodes: plan.nodes,
    directory: plan.directory,
    async connect(connectOptions = {}) {
      checkArgument('the options of connect', connectOptions, optionKinds.object);
      const { application, ...otherOptions } = withOwnProperties(connectOptions);
      const reservedOption = ['servers', 'config'].find((name) => name in otherOptions);
      if (reservedOption !== undefined)
        throw new RingraftError(
          'BAD_REQUEST',
          `the option ${reservedOption} cannot be given, because the test cluster sets it`,
        );
      const client = connect({ ...otherOptions, ...login(application) });
      clients.push(client);
      return client;
    },
    login,
    reset,
    leaderOf: async (shard) => supervisor.call('leaderOf', parseShardChoice(shard)),
    killLeader: async (shard) => supervisor.call('killLeader', parseShardChoice(shard)),
    kill: async (node) => supervisor.call('kill', checkedNode(node)),
    restart: async (node) => supervisor.call('restart', checkedNode(node)),
    partition: async (first, ...others) => supervisor.call('partition', [first, ...others].map(checkedNode)),
    heal: () => supervisor.call('heal'),
    stop,
    [Symbol.asyncDispose]: stop,
  };
}
