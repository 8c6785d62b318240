/**
 * Keeps a node's queue subscriptions in line with a plan.
 *
 * Invariants:
 * 1. A subscription ends by draining, and only after those that replace it have been sent.
 * 2. Weight changes for a few subjects per step, first for those in use. Every server of a NATS cluster works on every
 *    subscription, so thousands at once would stall them, and make more nodes seem silent.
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
  readonly usesLeaf: boolean;
  /** The buckets that every node receives. */
  readonly buckets: readonly string[];
};

type Entry = Registration & {
  /** The subscriptions on the client lane, by subject. */
  readonly client: Map<string, BusSubscription>;
  /** The subscriptions that raise the weight of `subject` above 1. */
  readonly extras: BusSubscription[];
  weight: number;
  /** The step in which the last request arrived. */
  usedAtStep: number;
  standby?: BusSubscription | undefined;
  readonly draining: Set<Promise<void>>;
};

/** The subscriptions that must remain available to the node's other parts. */
const reservedSubscriptions = 64;
const usedSubjectsPerStep = 4;
const stepsPerUnusedSubject = 2;
/** A subject is in use for this many steps after a request. */
const inUseSteps = 240;

export class QueueSubscriptions {
  /** See `Presence.subjects`. */
  checksum = 0;
  private readonly entries = new Set<Entry>();
  private plan: SubscriptionPlan = { role: 'member', usesLeaf: false, buckets: [] };
  private refusedStandbys = 0;
  private step = 0;

  constructor(
    private readonly bus: Bus,
    private readonly leaf: LeafPort | undefined,
  ) {}

  add(registration: Registration): BusSubscription {
    const handler = (message: BusMessage): void => {
      entry.usedAtStep = this.step;
      registration.handler(message);
    };
    const entry: Entry = {
      ...registration,
      handler,
      extras: [],
      weight: 1,
      usedAtStep: Number.NEGATIVE_INFINITY,
      client: new Map(),
      draining: new Set(),
    };
    const checksum = crc32(entry.subject);
    this.entries.add(entry);
    this.checksum += checksum;
    this.place(entry);
    const remove = (): readonly BusSubscription[] => {
      if (!this.entries.delete(entry)) return [];
      this.checksum -= checksum;
      return [...entry.client.values(), ...entry.extras, entry.standby].filter((each) => each !== undefined);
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
    const isSame = (['role', 'usesLeaf', 'buckets'] as const).every((field) => plan[field] === former[field]);
    if (isSame && refused === this.refusedStandbys) return;
    this.plan = plan;
    this.refusedStandbys = refused;
    for (const entry of this.entries) this.place(entry);
    if (this.holdsBuckets && (plan.role !== former.role || plan.buckets.length > former.buckets.length))
      this.testReserve();
  }

  get holdsBuckets(): boolean {
    const { role, buckets } = this.plan;
    return buckets.length > 0 && (role === 'standby' || role === 'withdrawn');
  }

  /** Takes one step towards this weight. */
  approach(weight: number): void {
    const step = ++this.step;
    const weightOf = ({ client, subject }: Entry): number => (client.has(subject) ? weight : 1);
    const due = [...this.entries].filter((entry) => entry.weight !== weightOf(entry));
    if (due.length === 0) return;
    const used = due.filter(({ usedAtStep }) => step - usedAtStep <= inUseSteps);
    used.sort((one, other) => other.usedAtStep - one.usedAtStep);
    const unused = step % stepsPerUnusedSubject === 0 ? due.slice(0, 1) : [];
    const chosen = used.length > 0 ? used.slice(0, usedSubjectsPerStep) : unused;
    for (const entry of chosen) this.weigh(entry, weightOf(entry));
    if (weight > 1 && chosen.length === due.length) this.testReserve();
  }

  dropWeights(): void {
    for (const entry of this.entries) this.weigh(entry, 1);
  }

  /** Subscribes again after NATS has refused subscriptions for their number, because it does not say which. */
  renew(): void {
    this.dropWeights();
    for (const entry of this.entries) {
      const former = [...entry.client.values()];
      entry.client.clear();
      this.place(entry);
      for (const subscription of former) drain(entry, subscription);
    }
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

  private weigh(entry: Entry, weight: number): void {
    const { subject, queue, handler, extras } = entry;
    if (weight < entry.weight) {
      for (const extra of extras.splice(0)) drain(entry, extra);
      entry.weight = 1;
    }
    if (weight === entry.weight) return;
    extras.push(this.bus.subscribe('client', subject, handler, { queue, weight: weight - entry.weight }));
    entry.weight = weight;
  }
}

const isAccepted = (subscription: BusSubscription | undefined): boolean =>
  subscription !== undefined && subscription.refusal === undefined;

function drain({ draining }: Entry, subscription: BusSubscription | undefined): void {
  if (subscription === undefined) return;
  const drained: Promise<void> = subscription.drain().then(() => void draining.delete(drained));
  draining.add(drained);
}
