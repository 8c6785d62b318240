/** The simulated counterparts of `NatsLane` and `NatsSpares`, on which the product's `LanePlacer` and `ClientPlacer` run. */
import { pause, RetryPacer } from '../../../../src/base/index.js';
import type { BusSubscription, Lane, MovableLane, Spare, Spares } from '../../../../src/protocol/transport/index.js';
import type { SharedEndpoint } from './shared-network.js';
import { SimConnection, type UnboundListener } from './sim-connection.js';
import type { SimServer } from './sim-server.js';

const retryMs = 100;
const raftOverlapMs = 50;
const maxMissingPauseMs = 3000;

/** Subscriptions that outlive their connection. */
export class SimLink {
  connection: SimConnection | undefined;
  readonly listeners = new Set<UnboundListener>();
  protected isClosed = false;

  constructor(protected readonly owner: SharedEndpoint) {}

  subscribe(listener: UnboundListener): BusSubscription {
    const { connections } = this.owner;
    this.listeners.add(listener);
    this.connection?.subscribe(listener);
    return {
      unsubscribe: () => {
        this.listeners.delete(listener);
        for (const connection of connections) connection.unsubscribe(listener);
      },
      drain: async () => {
        this.listeners.delete(listener);
        await Promise.all([...connections].map((connection) => connection.drain(listener)));
      },
    };
  }

  protected adopt(connection: SimConnection, onLost: () => void): void {
    this.connection = connection;
    for (const listener of this.listeners) connection.subscribe(listener);
    connection.onClosed = () => {
      if (connection === this.connection && !this.isClosed) onLost();
    };
  }

  /** Drains a former connection once the current one has subscribed. */
  protected async retire(previous: SimConnection | undefined, overlapMs: number): Promise<void> {
    if (previous === undefined) return;
    await this.connection?.flush();
    if (overlapMs > 0) await pause(this.owner.process.clock, overlapMs);
    await previous.close();
  }

  close(): void {
    this.isClosed = true;
    this.connection?.destroy();
  }
}

export class SimLane extends SimLink implements MovableLane {
  takeSpare: SimSpares['take'] | undefined;
  private isDialling = false;
  private lastServer: SimServer;

  /** The first connection is open at once, because a process waits for it before it does anything else. */
  constructor(
    owner: SharedEndpoint,
    private readonly name: Lane | 'leaf',
    private readonly onConnectionChange: (isConnected: boolean) => void,
    private readonly onInterest?: (subject: string) => void,
  ) {
    super(owner);
    this.lastServer = name === 'client' ? owner.home : owner.world.pick(owner.servers);
    const server = [this.lastServer, ...owner.servers].find(({ state, input }) => state === 'up' && !input.isStalled);
    if (server === undefined) void this.keepDialling();
    else this.attach(new SimConnection(owner, server, onInterest));
    void this.connection?.closeWhenSilent();
  }

  get server(): string | undefined {
    return this.connection?.info.server_id;
  }

  async moveTo(targets: Parameters<MovableLane['moveTo']>[0]): Promise<boolean> {
    const previous = this.connection;
    const servers = this.owner.servers.filter(({ id }) => targets.some(({ server }) => server === id));
    if (previous === undefined || servers.length === 0) return false;
    const attempts = servers.map((server) => new SimConnection(this.owner, server, this.onInterest));
    const next = await Promise.race(attempts.map(async (attempt) => ((await attempt.logIn()) ? attempt : undefined)));
    const canMove = next !== undefined && this.connection === previous && !this.isDialling && !this.isClosed;
    for (const attempt of attempts) if (!canMove || attempt !== next) attempt.destroy();
    if (!canMove) return false;
    if (this.name !== 'raft') this.reportDisconnect();
    this.use(next, previous);
    return true;
  }

  private reportDisconnect(): void {
    this.connection = undefined;
    this.onConnectionChange(false);
  }

  private attach(connection: SimConnection): void {
    this.lastServer = connection.server;
    this.adopt(connection, () => {
      this.reportDisconnect();
      const spare = this.takeSpare?.(connection.info.server_id);
      if (spare === undefined) void this.keepDialling();
      else this.use(spare);
    });
    connection.onLameDuck = () => {
      if (connection === this.connection) void this.keepDialling();
    };
  }

  private use(connection: SimConnection, previous = this.connection): void {
    const wasConnected = this.connection !== undefined;
    this.attach(connection);
    if (!wasConnected) this.onConnectionChange(true);
    void this.retire(previous, this.name === 'raft' ? raftOverlapMs : 0);
  }

  private async keepDialling(): Promise<void> {
    if (this.isDialling) return;
    this.isDialling = true;
    const { servers, process } = this.owner;
    for (let attempt = 1; !this.isClosed; attempt++) {
      const server = servers[(servers.indexOf(this.lastServer) + attempt) % servers.length] as SimServer;
      const connection = new SimConnection(this.owner, server, this.onInterest);
      if ((await connection.logIn()) && !this.isClosed) {
        this.use(connection);
        break;
      }
      if (attempt % servers.length === 0) await pause(process.clock, retryMs);
    }
    this.isDialling = false;
  }
}

type SimSpare = Spare & { readonly connection: SimConnection; readonly listener: UnboundListener };
type SpareSlot = { readonly server: SimServer; readonly pacer: RetryPacer; failures: number; wasTried?: true };

export class SimSpares implements Spares {
  all: readonly SimSpare[] = [];
  onProbe: Spares['onProbe'] = () => {};
  chooseReplacement: Spares['chooseReplacement'] = () => undefined;
  private readonly slots: readonly SpareSlot[];
  private readonly probeSubject: string;
  private isClosed = false;

  constructor(private readonly owner: SharedEndpoint) {
    this.slots = owner.servers.map((server) => ({ server, pacer: new RetryPacer(owner.process.clock), failures: 0 }));
    this.probeSubject = owner.newInbox();
  }

  get unreachable(): readonly string[] {
    return this.slots.filter(({ failures }) => failures > 1).map(({ server }) => server.name);
  }

  get hasUntriedServer(): boolean {
    return this.slots.some(({ wasTried }) => !wasTried);
  }

  refill(): void {
    for (const slot of this.slots) {
      if (this.all.some(({ name }) => name === slot.server.name)) slot.pacer.reset();
      else void slot.pacer.runIfDue(() => this.dial(slot), maxMissingPauseMs);
    }
  }

  readonly take = (lostServer: string | undefined): SimConnection | undefined => {
    const chosen = this.chooseReplacement(lostServer);
    const spare = this.all.find((candidate) => candidate === chosen && !candidate.connection.isClosed);
    this.remove(spare);
    spare?.connection.unsubscribe(spare.listener);
    return spare?.connection;
  };

  close(): void {
    this.isClosed = true;
    for (const { connection } of this.all) connection.destroy();
  }

  private async dial(slot: SpareSlot): Promise<void> {
    const connection = new SimConnection(this.owner, slot.server);
    slot.failures = (await connection.logIn()) ? 0 : slot.failures + 1;
    slot.wasTried = true;
    if (this.isClosed) connection.destroy();
    if (connection.isClosed) return;
    const spare: SimSpare = {
      server: slot.server.id,
      name: slot.server.name,
      isConfigured: true,
      connection,
      listener: this.owner.newListener('raft', this.probeSubject, ({ payload }) =>
        this.onProbe(spare, payload.toString()),
      ),
      sendProbe: (text) => connection.publish('raft', this.probeSubject, Buffer.from(text)),
      request: (subject, payload, handler) => {
        const replyTo = this.owner.newInbox();
        const listener = this.owner.newListener('client', replyTo, handler);
        connection.subscribe(listener);
        connection.publish('client', subject, payload, { replyTo });
        return () => connection.unsubscribe(listener);
      },
    };
    connection.subscribe(spare.listener);
    connection.onLameDuck = () => connection.destroy();
    connection.onClosed = () => this.remove(spare);
    this.all = [...this.all, spare];
  }

  private remove(spare: SimSpare | undefined): void {
    this.all = this.all.filter((other) => other !== spare);
  }
}
