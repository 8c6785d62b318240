/**
 * The nemesis draws faults from a seed and injects them one at a time while the clients work. A fault counts only once
 * it has been observed to be active. A fault that cannot be observed is reported.
 */
import { isRingraftError, messageOf, type Random, randomBetween } from '../../../src/base/index.js';
import {
  describeFault,
  type FaultKind,
  type FaultSpec,
  type FaultTarget,
  type Injection,
  injectFault,
  removeFault,
} from '../../../src/tools/faults/index.js';
import { Deck, drawFault } from './draw.js';

/** Callbacks that report the progress of one fault to the run. */
export type FaultWatch = {
  /** The fault was observed to be active. */
  seen(injection: Injection): void;
  /** The fault stays active until this resolves, and at least for its drawn hold time. */
  untilExercised(): Promise<void>;
  healed(): void;
  /** This cluster or machine does not support the fault. Nothing was changed. */
  skipped(reason: string): void;
  /** The fault could not be observed or removed, or the cluster did not recover. */
  failed(reason: string): void;
};

export type NemesisOptions = {
  readonly kinds: readonly FaultKind[];
  /** The range of times for which a fault stays active after it was observed. */
  readonly holdMs: readonly [least: number, most: number];
  /** The timeout for observing a fault. */
  readonly seenMs: number;
  /** How long to wait for a fault's precondition, such as links that carry messages before they are partitioned. */
  readonly readyMs: number;
  /** The range of pauses between faults. */
  readonly restMs: readonly [least: number, most: number];
};

export type NemesisPorts = {
  readonly ground: FaultTarget;
  readonly random: Random;
  readonly signal: AbortSignal;
  begins(spec: FaultSpec, description: string): FaultWatch;
  /** Runs `work` under the load that the fault needs to become observable. */
  underLoad<T>(spec: FaultSpec, work: () => Promise<T>): Promise<T>;
  /** Resolves when the cluster serves all shards again, or with a reason after a timeout. */
  untilRecovered(): Promise<string | undefined>;
};

const readyPauseMs = 100;

export class Nemesis {
  private readonly deck: Deck;

  constructor(
    private readonly ports: NemesisPorts,
    private readonly options: NemesisOptions,
  ) {
    this.deck = new Deck(ports.random, options.kinds);
  }

  /** Runs one fault, from drawing it to the cluster's recovery. */
  async step(): Promise<void> {
    const { ground, random, begins } = this.ports;
    const spec = drawFault(random, this.deck.next(), ground.nodes);
    // These are drawn before anything can fail, so that a seed always gives the same sequence.
    const [holdMs, restMs] = [this.options.holdMs, this.options.restMs].map(([least, most]) =>
      randomBetween(random, least, most),
    ) as [number, number];
    const watch = begins(spec, describeFault(spec));
    await this.ports.underLoad(spec, () => this.hold(spec, holdMs, watch));
    const reason = await this.ports.untilRecovered();
    if (reason !== undefined) watch.failed(`no recovery: ${reason}`);
    await this.pause(restMs);
  }

  private async hold(spec: FaultSpec, holdMs: number, watch: FaultWatch): Promise<void> {
    const injection = await this.inject(spec, watch);
    if (injection === undefined) return;
    watch.seen(injection);
    await Promise.all([this.pause(holdMs), watch.untilExercised()]);
    try {
      await removeFault(this.ports.ground, injection);
      watch.healed();
    } catch (error) {
      watch.failed(`not undone: ${messageOf(error)}`);
    }
  }

  private async inject(spec: FaultSpec, watch: FaultWatch): Promise<Injection | undefined> {
    const { ground, signal } = this.ports;
    const readyByMs = ground.nowMs() + this.options.readyMs;
    for (; !signal.aborted; await this.pause(readyPauseMs)) {
      try {
        return await injectFault(ground, spec, { seenTimeoutMs: this.options.seenMs, mustShow: true, signal });
      } catch (error) {
        if (isRingraftError(error, 'CONFLICT') && ground.nowMs() < readyByMs) continue;
        if (isRingraftError(error, 'BAD_REQUEST')) watch.skipped(messageOf(error));
        else if (!signal.aborted) watch.failed(messageOf(error));
        break;
      }
    }
    return undefined;
  }

  /** Returns early if the run is aborted. */
  private async pause(ms: number): Promise<void> {
    const { ground, signal } = this.ports;
    const deadlineMs = ground.nowMs() + ms;
    while (!signal.aborted && ground.nowMs() < deadlineMs) {
      await ground.pause(Math.min(50, Math.max(1, deadlineMs - ground.nowMs())));
    }
  }
}
