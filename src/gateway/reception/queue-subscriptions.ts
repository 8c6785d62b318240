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
import type { ReceptionRole } from './presence.js';
import type { SubscriptionReach } from './reception.js';

export type QueueRegistration = {
  readonly reach: SubscriptionReach;
  readonly subject: string;
  readonly queue: string;
  readonly handler: (message: BusMessage) => void;
  readonly subjectsOf: ((bucket: string) => readonly string[]) | undefined;
};

export type SubscriptionPlan = {
  readonly role: ReceptionRole;
  readonly usesLeaf: boolean;
  /** The buckets that every node receives. */
  readonly buckets: readonly string[];
};

type QueueSubscriptionEntry = QueueRegistration & {
  /** The subscriptions on the client lane, by subject. */
  readonly clientSubscriptions: Map<string, BusSubscription>;
  /** The subscriptions that raise the weight of `subject` above 1. */
  readonly extraSubscriptions: BusSubscription[];
  weight: number;
  /** The step in which the last request arrived. */
  usedAtStep: number;
  standbySubscription?: BusSubscription | undefined;
  readonly pendingDrains: Set<Promise<void>>;
};

/** The subscriptions that must remain available to the node's other parts. */
const reservedSubscriptions = 64;
const usedSubjectsPerStep = 4;
const stepsPerUnusedSubject = 2;
/** A subject is in use for this many steps after a request. */
const inUseSteps = 240;

export class QueueSubscriptions {
  /** See `ConnectionPresence.subjects`. */
  subjectsChecksum = 0;
  private readonly entries = new Set<QueueSubscriptionEntry>();
  private plan: SubscriptionPlan = { role: 'member', usesLeaf: false, buckets: [] };
  private refusedStandbyCount = 0;
  private step = 0;

  constructor(
    private readonly bus: Bus,
    private readonly leaf: LeafPort | undefined,
  ) {}

  add(registration: QueueRegistration): BusSubscription {
    const handler = (message: BusMessage): void => {
      entry.usedAtStep = this.step;
      registration.handler(message);
    };
    const entry: QueueSubscriptionEntry = {
      ...registration,
      handler,
      extraSubscriptions: [],
      weight: 1,
      usedAtStep: Number.NEGATIVE_INFINITY,
      clientSubscriptions: new Map(),
      pendingDrains: new Set(),
    };
    const subjectsChecksum = crc32(entry.subject);
    this.entries.add(entry);
    this.subjectsChecksum += subjectsChecksum;
    this.syncSubscriptions(entry);
    const remove = (): readonly BusSubscription[] => {
      if (!this.entries.delete(entry)) return [];
      this.subjectsChecksum -= subjectsChecksum;
      return [...entry.clientSubscriptions.values(), ...entry.extraSubscriptions, entry.standbySubscription].filter(
        (subscription) => subscription !== undefined,
      );
    };
    return {
      get refusal() {
        return entry.clientSubscriptions.get(entry.subject)?.refusal;
      },
      unsubscribe: () => {
        for (const subscription of remove()) subscription.unsubscribe();
      },
      drain: async () => {
        for (const subscription of remove()) drain(entry, subscription);
        await Promise.all(entry.pendingDrains);
      },
    };
  }

  /** Whether NATS denies the leaf link all subjects. */
  get isLeafRefused(): boolean {
    return (
      this.refusedStandbyCount > 0 &&
      [...this.entries].every(({ standbySubscription }) => !isAccepted(standbySubscription))
    );
  }

  applyPlan(plan: SubscriptionPlan): void {
    const previousPlan = this.plan;
    let refusedCount = 0;
    for (const { standbySubscription } of this.entries) if (standbySubscription?.refusal !== undefined) refusedCount++;
    const isSamePlan = (['role', 'usesLeaf', 'buckets'] as const).every((field) => plan[field] === previousPlan[field]);
    if (isSamePlan && refusedCount === this.refusedStandbyCount) return;
    this.plan = plan;
    this.refusedStandbyCount = refusedCount;
    for (const entry of this.entries) this.syncSubscriptions(entry);
    if (
      this.hasPerBucketSubscriptions &&
      (plan.role !== previousPlan.role || plan.buckets.length > previousPlan.buckets.length)
    )
      this.probeSubscriptionLimit();
  }

  get hasPerBucketSubscriptions(): boolean {
    const { role, buckets } = this.plan;
    return buckets.length > 0 && (role === 'standby' || role === 'withdrawn');
  }

  /** Takes one step towards this weight. */
  stepTowardsWeight(weight: number): void {
    const step = ++this.step;
    const weightOf = ({ clientSubscriptions, subject }: QueueSubscriptionEntry): number =>
      clientSubscriptions.has(subject) ? weight : 1;
    const outdatedEntries = [...this.entries].filter((entry) => entry.weight !== weightOf(entry));
    if (outdatedEntries.length === 0) return;
    const usedEntries = outdatedEntries.filter(({ usedAtStep }) => step - usedAtStep <= inUseSteps);
    usedEntries.sort((a, b) => b.usedAtStep - a.usedAtStep);
    const unusedEntries = step % stepsPerUnusedSubject === 0 ? outdatedEntries.slice(0, 1) : [];
    const chosenEntries = usedEntries.length > 0 ? usedEntries.slice(0, usedSubjectsPerStep) : unusedEntries;
    for (const entry of chosenEntries) this.setWeight(entry, weightOf(entry));
    if (weight > 1 && chosenEntries.length === outdatedEntries.length) this.probeSubscriptionLimit();
  }

  resetWeights(): void {
    for (const entry of this.entries) this.setWeight(entry, 1);
  }

  /** Subscribes again after NATS has refused subscriptions for their number, because it does not say which. */
  resubscribeAll(): void {
    this.resetWeights();
    for (const entry of this.entries) {
      const previousSubscriptions = [...entry.clientSubscriptions.values()];
      entry.clientSubscriptions.clear();
      this.syncSubscriptions(entry);
      for (const subscription of previousSubscriptions) drain(entry, subscription);
    }
  }

  /** Makes NATS report its limit now if it is near, and not when another part of the node needs a subscription. */
  private probeSubscriptionLimit(): void {
    const options = { queue: 'reserve', weight: reservedSubscriptions };
    this.bus.subscribe('client', this.bus.newInbox(), () => {}, options).unsubscribe();
  }

  private syncSubscriptions(entry: QueueSubscriptionEntry): void {
    const { reach, subject, queue, handler, subjectsOf, clientSubscriptions } = entry;
    const { role, usesLeaf, buckets } = this.plan;
    if (usesLeaf && reach === 'receiver') entry.standbySubscription ??= this.leaf?.subscribe(subject, queue, handler);
    const hasLeftQueueGroup = role === 'withdrawn' || (role === 'standby' && isAccepted(entry.standbySubscription));
    const desiredSubjects = new Set(
      hasLeftQueueGroup ? buckets.flatMap((bucket) => subjectsOf?.(bucket) ?? []) : [subject],
    );
    for (const desiredSubject of desiredSubjects) {
      if (!clientSubscriptions.has(desiredSubject))
        clientSubscriptions.set(desiredSubject, this.bus.subscribe('client', desiredSubject, handler, { queue }));
    }
    for (const [desiredSubject, subscription] of clientSubscriptions) {
      if (desiredSubjects.has(desiredSubject)) continue;
      clientSubscriptions.delete(desiredSubject);
      drain(entry, subscription);
    }
    if (usesLeaf) return;
    drain(entry, entry.standbySubscription);
    entry.standbySubscription = undefined;
  }

  private setWeight(entry: QueueSubscriptionEntry, weight: number): void {
    const { subject, queue, handler, extraSubscriptions } = entry;
    if (weight < entry.weight) {
      for (const extraSubscription of extraSubscriptions.splice(0)) drain(entry, extraSubscription);
      entry.weight = 1;
    }
    if (weight === entry.weight) return;
    extraSubscriptions.push(this.bus.subscribe('client', subject, handler, { queue, weight: weight - entry.weight }));
    entry.weight = weight;
  }
}

const isAccepted = (subscription: BusSubscription | undefined): boolean =>
  subscription !== undefined && subscription.refusal === undefined;

function drain({ pendingDrains }: QueueSubscriptionEntry, subscription: BusSubscription | undefined): void {
  if (subscription === undefined) return;
  const drained: Promise<void> = subscription.drain().then(() => void pendingDrains.delete(drained));
  pendingDrains.add(drained);
}
