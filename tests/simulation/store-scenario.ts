/** A scenario with the SDK's stores on a simulated cluster. It replaces the system's clock, so its test must be serial. */
import type { ExecutionContext } from 'ava';
import { storeAt } from '../../src/client/sdk/connect.js';
import type { BusMessage } from '../../src/protocol/transport/index.js';
import { ClientBus, ClientTimers } from './calls/client-process.js';
import { type ClusterScenario, type ClusterScenarioOptions, clusterScenario } from './cluster-scenario.js';
import { Life } from './life.js';
import { logIn } from './login.js';
import { serve } from './scenario-service.js';

const buckets = { sharded: {}, ordered: { ordered: true }, leaderless: { mode: 'leaderless' } } as const;
export const bucketKinds = Object.keys(buckets);

export const logins = {
  'an administrator': undefined,
  'an application': bucketKinds,
  'an application that is limited to keys': bucketKinds.map((bucket) => `${bucket}.web.>`),
};

class ObservedBus extends ClientBus {
  readonly sent: string[] = [];
  /** While set, no response arrives. */
  isDeaf = false;
  /** Decides which of the arriving messages are delivered. */
  passes: (message: BusMessage) => boolean = () => true;
  /** Messages whose payload has this text are lost. */
  lostText: string | undefined;

  override publish(...message: Parameters<ClientBus['publish']>): void {
    this.sent.push(message[1]);
    if (this.lostText === undefined || !message[2].includes(this.lostText)) super.publish(...message);
  }

  override subscribe(...[lane, subject, handler, options]: Parameters<ClientBus['subscribe']>) {
    const receive = (message: BusMessage): void => {
      if (!this.isDeaf && this.passes(message)) handler(message);
    };
    return super.subscribe(lane, subject, receive, options);
  }
}

async function openStore(s: ClusterScenario, life: Life, grants: readonly string[] | undefined) {
  const bus = new ObservedBus(s.cluster.network, life);
  if (grants !== undefined) logIn(bus, life.clock, grants);
  const target = { cluster: 'sim', timeoutMs: 5000, asked: {} };
  return { bus, store: await s.wait(storeAt(bus, target)) };
}

type Program = Awaited<ReturnType<typeof openStore>> & { readonly timers: ClientTimers };

export const storeScenario = (
  { grants, ...options }: ClusterScenarioOptions & { readonly grants?: readonly string[] | undefined },
  script: (t: ExecutionContext, s: ClusterScenario, program: Program) => Promise<void>,
) =>
  clusterScenario({ founders: 1, replication: 1, shards: 1, seeds: [1], ...options }, async (t, s) => {
    await s.begin();
    for (const [name, settings] of Object.entries(buckets)) await s.ask({ op: 'createBucket', name, ...settings });
    for (const node of s.cluster.founders) await serve(s, node);
    const life = new Life('program', s.world, { rate: 1, wallOffsetMs: 0 });
    const timers = new ClientTimers();
    const undo = timers.install(s.world, life);
    try {
      const program = await openStore(s, life, grants);
      await script(t, s, { ...program, timers });
      await s.wait(program.store.close());
    } finally {
      undo();
    }
  });
