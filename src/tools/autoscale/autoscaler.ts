/**
 * The autoscaler's control loop. It adds and removes nodes to match the load: observe the cluster, advance the current
 * step a little, pause, repeat.
 *
 * Invariants:
 * 1. A step is stored in the cluster before it starts, and until it is complete. Another autoscaler can therefore
 *    resume it, and a command may run twice for one node.
 * 2. The remove command runs only when the node is no longer a member of the cluster.
 * 3. A drain starts only if there are more than the minimum number of nodes, and is cancelled if the remaining nodes
 *    turn out to be too few.
 */
import {
  type Clock,
  failoverCodes,
  formatDuration,
  hasCode,
  isRingraftError,
  pauseUnlessAborted,
} from '../../base/index.js';
import { nodeIn } from '../../client/admin/index.js';
import type { ManagerRequest, NodeView } from '../../protocol/wire/index.js';
import { adviceFor, obstacleToFewer, type Seen, upNodes } from './advice.js';
import { hasSiblings, minNodesOf, nextStep, type Policy, type Step, stepWords } from './steps.js';

const pollMs = 1000;
/** The backoff after a failed command. */
const failureBackoffMs = 60_000;
const maxRemoveTries = 3;
const hintEveryMs = 3_600_000;

export type AutoscalerParts = {
  readonly clock: Clock;
  /** Stops the autoscaler, even in the middle of a step. */
  readonly signal: AbortSignal;
  readonly look: () => Promise<Seen>;
  /** Resolves with a description of the under-replicated shards, or undefined if there are none. */
  readonly shortfall: () => Promise<string | undefined>;
  readonly order: (request: ManagerRequest) => Promise<unknown>;
  readonly keptStep: () => Promise<Step | undefined>;
  /** Stores the current step in the cluster, or clears it if `step` is undefined. */
  readonly keepStep: (step: Step | undefined) => Promise<void>;
  /** Resolves with a description of the command's failure, or undefined on success. */
  readonly runCommand: (command: 'add' | 'remove', step: Step) => Promise<string | undefined>;
  readonly say: (message: string) => void;
};

export class Autoscaler {
  private step: Step | undefined;
  /** False if the step stored in the cluster may differ from `step`. */
  private isStepKnown = false;
  private stepSinceMs = 0;
  private wish: { readonly action: Step['action']; readonly sinceMs: number } | undefined;
  private backoffUntilMs = 0;
  private removeTries = 0;
  private lastState = '';
  private readonly hintedMs = new Map<string, number>();

  constructor(
    private readonly parts: AutoscalerParts,
    private readonly policy: Policy,
  ) {}

  /** Runs until the signal is aborted. Rejects on a permanent error, such as DENIED. */
  async run(): Promise<void> {
    const { clock, signal } = this.parts;
    while (!signal.aborted) {
      try {
        await this.turn();
      } catch (error) {
        if (!hasCode(error, failoverCodes)) throw error;
        this.wish = undefined;
        this.logState(`the cluster does not respond (${error.code}); retrying`);
      }
      await pauseUnlessAborted(clock, pollMs, signal);
    }
  }

  private async turn(): Promise<void> {
    const { clock, signal, look, keptStep, say } = this.parts;
    if (!this.isStepKnown) {
      this.noteStep(await keptStep());
      if (this.step !== undefined) say(`resuming an unfinished step: ${stepWords(this.step)}`);
    }
    if (clock.nowMs() < this.backoffUntilMs) return;
    const seen = await look();
    const { step } = this;
    if (signal.aborted) return;
    if (step === undefined) await this.decide(seen);
    else if (step.action === 'remove') await this.remove(step, seen);
    else await this.add(step, seen);
  }

  /** Logs the state if it has changed. */
  private logState(state: string): void {
    if (state !== this.lastState) this.parts.say(state);
    this.lastState = state;
  }

  private logHints(hints: readonly string[]): void {
    const nowMs = this.parts.clock.nowMs();
    for (const [hint, atMs] of this.hintedMs) if (nowMs - atMs >= hintEveryMs) this.hintedMs.delete(hint);
    for (const hint of hints.filter((each) => !this.hintedMs.has(each))) {
      this.hintedMs.set(hint, nowMs);
      this.parts.say(hint);
    }
  }

  private noteStep(step: Step | undefined): void {
    this.step = step;
    this.isStepKnown = true;
    this.stepSinceMs = this.parts.clock.nowMs();
    this.wish = undefined;
    this.removeTries = 0;
  }

  private async keep(step: Step | undefined, message: string): Promise<void> {
    this.isStepKnown = false;
    await this.parts.keepStep(step);
    this.noteStep(step);
    this.logState(message);
  }

  private async decide(seen: Seen): Promise<void> {
    const { policy, parts } = this;
    const advice = adviceFor(seen, policy.targets);
    this.logHints(advice.hints);
    const { step, why } = nextStep(seen, policy, advice);
    if (step === undefined) {
      this.wish = undefined;
      return this.logState(why);
    }
    const { action } = step;
    const calmMs = action === 'add' ? policy.growAfterMs : policy.shrinkAfterMs;
    if (this.wish?.action !== action) {
      this.wish = { action, sinceMs: parts.clock.nowMs() };
      this.logState(
        `${why}: a node will be ${action === 'add' ? 'added' : 'removed'} if that lasts for ${formatDuration(calmMs)}`,
      );
    }
    if (parts.clock.nowMs() - this.wish.sinceMs < calmMs) return;
    // A drain would compete with the repair for the snapshot rate.
    const shortfall = action === 'remove' ? await parts.shortfall() : undefined;
    if (shortfall !== undefined) return this.logState(`no node is removed while ${shortfall}`);
    const verb = action === 'add' ? `adding ${step.node} in zone ${step.zone}` : `removing ${step.node}`;
    await this.keep(step, `${verb}: ${why} (${advice.reasons.join('; ')})`);
    if (action === 'remove') await this.order({ op: 'drain', node: step.node });
  }

  /**
   * Sends an admin command. A refusal is only logged: it means that the cluster has changed, which the next iteration
   * will see.
   */
  private async order(request: ManagerRequest): Promise<void> {
    if (this.parts.signal.aborted) return;
    try {
      await this.parts.order(request);
    } catch (error) {
      if (!isRingraftError(error, 'BAD_REQUEST') && !isRingraftError(error, 'NOT_FOUND')) throw error;
      this.logState(`the manager refused to ${request.op} the node: ${error.message}`);
    }
  }

  private async add(step: Step, { view }: Seen): Promise<void> {
    const { clock, signal, runCommand } = this.parts;
    const { stepTimeoutMs, maxNodes } = this.policy;
    const { node } = step;
    // A failed addition becomes a removal, because a machine may have been started anyway.
    const undo = (why: string): Promise<void> =>
      this.keep({ ...step, action: 'remove' }, `${why}; ${node} will be removed in case it was started`);
    if (nodeIn(view, node) !== undefined) return this.keep(undefined, `${node} has joined`);
    if (step.action === 'await') {
      if (clock.nowMs() - this.stepSinceMs < stepTimeoutMs) return;
      return undo(`${node} has not joined within ${formatDuration(stepTimeoutMs)}`);
    }
    if (upNodes(view).length >= maxNodes) return undo(`the cluster has reached the maximum of ${maxNodes} nodes`);
    const failure = await runCommand('add', step);
    if (signal.aborted) return;
    if (failure === undefined) return this.keep({ ...step, action: 'await' }, `waiting for ${node} to join`);
    this.backoffUntilMs = clock.nowMs() + failureBackoffMs;
    await undo(`the command that adds ${node} ${failure}`);
  }

  private async remove(step: Step, seen: Seen): Promise<void> {
    const node = nodeIn(seen.view, step.node);
    if (hasSiblings(seen.view, step.node))
      return this.keep(undefined, `${step.node} shares its machine with other nodes, so it is not removed`);
    if (node === undefined) return this.endMachine(step);
    // The node was recommissioned, joined late, or was never told to drain. Its removal is decided again from scratch.
    if (node.condition === 'up') return this.keep(undefined, `${node.id} is in service, so it is not removed`);
    const need = this.needFor(node, seen);
    if (need !== undefined) {
      this.logState(`cancelling the drain of ${node.id}: ${need}`);
      return this.order({ op: 'recommission', node: node.id });
    }
    if (node.condition === 'draining') return this.logState(`waiting until ${node.id} is drained`);
    this.logState(`decommissioning ${node.id}`);
    await this.order({ op: 'decommission', node: node.id });
  }

  /** Returns why a node that is being removed has to stay, or undefined. */
  private needFor(node: NodeView, seen: Seen): string | undefined {
    const others = upNodes(seen.view).length;
    const isTooFew = others < minNodesOf(seen, this.policy);
    // Cancelling the removal of a dead node helps only in that it ends this step, so that another node can be added.
    if (node.liveness !== 'alive')
      return isTooFew && node.condition === 'draining' ? 'too few other nodes are up' : undefined;
    if (node.condition === 'down') return undefined;
    if (isTooFew) return 'too few other nodes are up';
    // One node of slack is allowed, because moving the replicas is load too.
    if (adviceFor(seen, this.policy.targets).wantedNodes > others + 1) return 'the load has risen';
    return obstacleToFewer(seen.view);
  }

  private async endMachine(step: Step): Promise<void> {
    const { clock, signal, runCommand, say } = this.parts;
    const failure = await runCommand('remove', step);
    if (signal.aborted) return;
    if (failure === undefined) return this.keep(undefined, `${step.node} is removed`);
    const failed = `the command that removes ${step.node} ${failure}`;
    this.backoffUntilMs = clock.nowMs() + failureBackoffMs;
    if (++this.removeTries < maxRemoveTries)
      return say(`${failed}; it runs again in ${formatDuration(failureBackoffMs)}`);
    await this.keep(
      undefined,
      `${failed}; giving up: ${step.node} has left the cluster, but its machine may still be running. Stop it manually`,
    );
  }
}
