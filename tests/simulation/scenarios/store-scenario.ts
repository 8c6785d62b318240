/** A scenario with the SDK's stores on a simulated cluster. It replaces the system's clock, so its test must be serial. */
import type { ExecutionContext } from 'ava';
import { connectStoreAt } from '../../../src/client/sdk/connect.js';
import type { BusMessage } from '../../../src/protocol/transport/index.js';
import { ClientBus, ClientTimers } from '../calls/client-process.js';
import { logIn } from '../world/login.js';
import { SimProcess } from '../world/sim-process.js';
import { type ClusterScenario, type ClusterScenarioOptions, clusterScenario } from './cluster-scenario.js';
import { startNodeServices } from './scenario-service.js';

const buckets = { sharded: {}, ordered: { ordered: true }, leaderless: { mode: 'leaderless' } } as const;
export const bucketKinds = Object.keys(buckets);

export const logins = {
  'an administrator': undefined,
  'an application': bucketKinds,
  'an application that is limited to keys': bucketKinds.map((bucket) => `${bucket}.web.>`),
};

class ObservedBus extends ClientBus {
  readonly sentSubjects: string[] = [];
  /** While set, no response arrives. */
  dropsResponses = false;
  /** Decides which of the arriving messages are delivered. */
  shouldDeliver: (message: BusMessage) => boolean = () => true;
  /** Messages whose payload has this text are lost. */
  lostText: string | undefined;

  override publish(...message: Parameters<ClientBus['publish']>): void {
    this.sentSubjects.push(message[1]);
    if (this.lostText === undefined || !message[2].includes(this.lostText)) super.publish(...message);
  }

  override subscribe(...[lane, subject, handler, options]: Parameters<ClientBus['subscribe']>) {
    const receive = (message: BusMessage): void => {
      if (!this.dropsResponses && this.shouldDeliver(message)) handler(message);
    };
    return super.subscribe(lane, subject, receive, options);
  }
}

export async function openStore(
  s: ClusterScenario,
  process: SimProcess,
  grants: readonly string[] | undefined,
  failFast = false,
  keepsPermission?: (pattern: string) => boolean,
) {
  const bus = new ObservedBus(s.cluster.network, process);
  if (grants !== undefined) logIn(bus, process.clock, grants, undefined, keepsPermission);
  const target = { cluster: 'sim', timeoutMs: 5000, hasDefaultTimeout: true, failFast, clientOptions: {} };
  return { bus, store: await s.wait(connectStoreAt(bus, target)) };
}

type ScenarioProgram = Awaited<ReturnType<typeof openStore>> & { readonly timers: ClientTimers };

export const storeScenario = (
  {
    grants,
    failFast,
    keepsPermission,
    ...options
  }: ClusterScenarioOptions & {
    readonly grants?: readonly string[] | undefined;
    readonly failFast?: boolean;
    readonly keepsPermission?: (pattern: string) => boolean;
  },
  script: (t: ExecutionContext, s: ClusterScenario, program: ScenarioProgram) => Promise<void>,
) =>
  clusterScenario({ founders: 1, replication: 1, shards: 1, seeds: [1], ...options }, async (t, s) => {
    await s.start();
    for (const [name, settings] of Object.entries(buckets)) await s.manage({ op: 'createBucket', name, ...settings });
    for (const node of s.cluster.founders) await startNodeServices(s, node);
    const process = new SimProcess('program', s.world, { rate: 1, wallOffsetMs: 0 });
    const timers = new ClientTimers();
    const undo = timers.install(s.world, process);
    try {
      const program = await openStore(s, process, grants, failFast, keepsPermission);
      await script(t, s, { ...program, timers });
      await s.wait(program.store.close());
    } finally {
      undo();
    }
  });
