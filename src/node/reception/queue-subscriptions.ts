/**
 * Keeps a node's queue subscriptions in line with a plan.
 *
 * Invariants:
 * 1. A subscription ends by draining, and only after those that replace it have been sent.
 * 2. Weight is a separate subscription that is sent last, so that a limit on subscriptions refuses nothing else.
 * 3. A standby stays on the client lane for each subject that its leaf link does not cover.
 */
import { crc32 } from 'node:zlib';
import type { Bus, BusMessage, BusSubscription, LeafPort } from '../../protocol/transport/index.js';
import type { Role } from './presence.js';
import type { Reach } from './reception.js';

export type Registration = {
  readonly reach: Reach;
  readonly subject: string;
  readonly queue: string;
  readonly handler: (message: BusMessage) => void;
  readonly subjectsOf: ((bucket: string) => readonly string[]) | undefined;
};

export type SubscriptionPlan = {
  readonly role: Role;
  readonly weight: number;
  readonly usesLeaf: boolean;
  /** The buckets that every node receives. */
  readonly buckets: readonly string[];
};

type Entry = Registration & {
  /** The subscriptions on the client lane, by subject. */
  readonly client: Map<string, BusSubscription>;
  extra?: { readonly weight: number; readonly subscription: BusSubscription } | undefined;
  standby?: BusSubscription | undefined;
  readonly draining: Set<Promise<void>>;
};

/** The subscriptions that must remain available to the node's other parts. */
const reservedSubscriptions = 64;

export class QueueSubscriptions {
  /** See `Presence.subjects`. */
  checksum = 0;
  private readonly entries = new Set<Entry>();
  private plan: SubscriptionPlan = { role: 'member', weight: 1, usesLeaf: false, buckets: [] };
  private refusedStandbys = 0;

  constructor(
    private readonly bus: Bus,
    private readonly leaf: LeafPort | undefined,
  ) {}

  add(registration: Registration): BusSubscription {
    const entry: Entry = { ...registration, client: new Map(), draining: new Set() };
    const checksum = crc32(entry.subject);
    this.entries.add(entry);
    this.checksum += checksum;
    this.place(entry);
    this.weigh(entry);
    const remove = (): readonly BusSubscription[] => {
      if (!this.entries.delete(entry)) return [];
      this.checksum -= checksum;
      return [...entry.client.values(), entry.extra?.subscription, entry.standby].filter((each) => each !== undefined);
    };
    return {
      get refusal() {
        return entry.client.get(entry.subject)?.refusal;
      },
      unsubscribe: () => {
        for (const subscription of remove()) subscription.unsubscribe();
      },
      drain: async () => {
        for (const subscription of remove()) drain(entry, subscription);
        await Promise.all(entry.draining);
      },
    };
  }

  /** Whether NATS denies the leaf link all subjects. */
  get isLeafRefused(): boolean {
    return this.refusedStandbys > 0 && [...this.entries].every(({ standby }) => !isAccepted(standby));
  }

  apply(plan: SubscriptionPlan): void {
    const former = this.plan;
    let refused = 0;
    for (const { standby } of this.entries) if (standby?.refusal !== undefined) refused++;
    const isSame = (['role', 'weight', 'usesLeaf', 'buckets'] as const).every((field) => plan[field] === former[field]);
    if (isSame && refused === this.refusedStandbys) return;
    this.plan = plan;
    this.refusedStandbys = refused;
    for (const entry of this.entries) this.place(entry);
    for (const entry of this.entries) this.weigh(entry);
    if (plan.weight > 1 || this.holdsBuckets) this.testReserve();
  }

  get holdsBuckets(): boolean {
    const { role, buckets } = this.plan;
    return buckets.length > 0 && (role === 'standby' || role === 'withdrawn');
  }

  /** Subscribes again after NATS has refused subscriptions for their number, because it does not say which. */
  renew(): void {
    for (const entry of this.entries) {
      drain(entry, entry.extra?.subscription);
      entry.extra = undefined;
    }
    for (const entry of this.entries) {
      const former = [...entry.client.values()];
      entry.client.clear();
      this.place(entry);
      for (const subscription of former) drain(entry, subscription);
    }
    for (const entry of this.entries) this.weigh(entry);
  }

  /** Makes NATS report its limit now if it is near, and not when another part of the node needs a subscription. */
  private testReserve(): void {
    const options = { queue: 'reserve', weight: reservedSubscriptions };
    this.bus.subscribe('client', this.bus.newInbox(), () => {}, options).unsubscribe();
  }

  private place(entry: Entry): void {
    const { reach, subject, queue, handler, subjectsOf, client } = entry;
    const { role, usesLeaf, buckets } = this.plan;
    if (usesLeaf && reach === 'receiver') entry.standby ??= this.leaf?.subscribe(subject, queue, handler);
    const hasLeft = role === 'withdrawn' || (role === 'standby' && isAccepted(entry.standby));
    const wanted = new Set(hasLeft ? buckets.flatMap((bucket) => subjectsOf?.(bucket) ?? []) : [subject]);
    for (const each of wanted) {
      if (!client.has(each)) client.set(each, this.bus.subscribe('client', each, handler, { queue }));
    }
    for (const [each, subscription] of client) {
      if (wanted.has(each)) continue;
      client.delete(each);
      drain(entry, subscription);
    }
    if (usesLeaf) return;
    drain(entry, entry.standby);
    entry.standby = undefined;
  }

  private weigh(entry: Entry): void {
    const { subject, queue, handler, client, extra } = entry;
    const weight = client.has(subject) ? this.plan.weight - 1 : 0;
    if (weight === (extra?.weight ?? 0)) return;
    drain(entry, extra?.subscription);
    entry.extra =
      weight === 0
        ? undefined
        : { weight, subscription: this.bus.subscribe('client', subject, handler, { queue, weight }) };
  }
}

const isAccepted = (subscription: BusSubscription | undefined): boolean =>
  subscription !== undefined && subscription.refusal === undefined;

function drain({ draining }: Entry, subscription: BusSubscription | undefined): void {
  if (subscription === undefined) return;
  const drained: Promise<void> = subscription.drain().then(() => void draining.delete(drained));
  draining.add(drained);
}
