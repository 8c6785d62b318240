/**
 * The nemesis draws faults from a seed and injects them one at a time while the clients work. A fault counts only once
 * it has been observed to be active. A fault that cannot be observed is reported.
 */
import { isRingraftError, messageOf, pause, type Random, randomBetween } from '../../../src/base/index.js';
import {
  describeFault,
  type FaultKind,
  type FaultSpec,
  type FaultTarget,
  type Injection,
  injectFault,
  removeFault,
} from '../../../src/tools/faults/index.js';
import { drawFault, FaultDeck } from './fault-deck.js';

/** Callbacks that report the progress of one fault to the run. */
export type FaultListener = {
  /** The fault was observed to be active. */
  onObserved(injection: Injection): void;
  /** The fault stays active until this resolves, and at least for its drawn hold time. */
  waitUntilExercised(): Promise<void>;
  onHealed(): void;
  /** This cluster or machine does not support the fault. Nothing was changed. */
  onSkipped(reason: string): void;
  /** The fault could not be observed or removed, or the cluster did not recover. */
  onFailed(reason: string): void;
};

export type NemesisOptions = {
  readonly kinds: readonly FaultKind[];
  /** If set, every kill hits this node, so that the other nodes keep their processes. */
  readonly killedNode?: string;
  /** The range of times for which a fault stays active after it was observed. */
  readonly holdMs: readonly [least: number, most: number];
  /** The timeout for observing a fault. */
  readonly observeTimeoutMs: number;
  /** How long to wait for a fault's precondition, such as links that carry messages before they are partitioned. */
  readonly readyTimeoutMs: number;
  /** The range of pauses between faults. */
  readonly pauseMs: readonly [least: number, most: number];
};

export type NemesisPorts = {
  readonly faultTarget: FaultTarget;
  readonly random: Random;
  readonly signal: AbortSignal;
  onFaultStart(spec: FaultSpec, description: string): FaultListener;
  /** Runs `work` under the load that the fault needs to become observable. */
  withLoad<T>(spec: FaultSpec, work: () => Promise<T>): Promise<T>;
  /** Resolves when the cluster serves all shards again, or with a reason after a timeout. */
  waitUntilRecovered(): Promise<string | undefined>;
};

const readyPauseMs = 100;

export class Nemesis {
  private readonly deck: FaultDeck;

  constructor(
    private readonly ports: NemesisPorts,
    private readonly options: NemesisOptions,
  ) {
    this.deck = new FaultDeck(ports.random, options.kinds);
  }

  /** Runs one fault, from drawing it to the cluster's recovery. */
  async step(): Promise<void> {
    const { faultTarget, random, onFaultStart } = this.ports;
    const { killedNode } = this.options;
    const kind = this.deck.next();
    const spec = drawFault(
      random,
      kind,
      kind === 'kill' && killedNode !== undefined ? [killedNode] : faultTarget.nodes,
    );
    // These are drawn before anything can fail, so that a seed always gives the same sequence.
    const [holdMs, pauseMs] = [this.options.holdMs, this.options.pauseMs].map(([min, max]) =>
      randomBetween(random, min, max),
    ) as [number, number];
    const listener = onFaultStart(spec, describeFault(spec));
    await this.ports.withLoad(spec, () => this.holdFault(spec, holdMs, listener));
    const reason = await this.ports.waitUntilRecovered();
    if (reason !== undefined) listener.onFailed(`no recovery: ${reason}`);
    await this.pause(pauseMs);
  }

  private async holdFault(spec: FaultSpec, holdMs: number, listener: FaultListener): Promise<void> {
    const injection = await this.inject(spec, listener);
    if (injection === undefined) return;
    listener.onObserved(injection);
    await Promise.all([this.pause(holdMs), listener.waitUntilExercised()]);
    try {
      await removeFault(this.ports.faultTarget, injection);
      listener.onHealed();
    } catch (error) {
      listener.onFailed(`not undone: ${messageOf(error)}`);
    }
  }

  private async inject(spec: FaultSpec, listener: FaultListener): Promise<Injection | undefined> {
    const { faultTarget, signal } = this.ports;
    const readyDeadlineMs = faultTarget.clock.nowMs() + this.options.readyTimeoutMs;
    for (; !signal.aborted; await this.pause(readyPauseMs)) {
      try {
        return await injectFault(faultTarget, spec, {
          evidenceTimeoutMs: this.options.observeTimeoutMs,
          requiresEvidence: true,
          signal,
        });
      } catch (error) {
        if (isRingraftError(error, 'CONFLICT') && faultTarget.clock.nowMs() < readyDeadlineMs) continue;
        if (isRingraftError(error, 'BAD_REQUEST')) listener.onSkipped(messageOf(error));
        else if (!signal.aborted) listener.onFailed(messageOf(error));
        break;
      }
    }
    return undefined;
  }

  /** Returns early if the run is aborted. */
  private async pause(ms: number): Promise<void> {
    const { faultTarget, signal } = this.ports;
    const deadlineMs = faultTarget.clock.nowMs() + ms;
    while (!signal.aborted && faultTarget.clock.nowMs() < deadlineMs) {
      await pause(faultTarget.clock, Math.min(50, Math.max(1, deadlineMs - faultTarget.clock.nowMs())));
    }
  }
}
