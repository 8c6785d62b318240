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
import type { ManagerRequest, NodeView } from '../../protocol/wire/index.js';
import { findNode } from '../../router/admin-tasks/index.js';
import { type AutoscaleObservation, scaleInBlocker, scalingAdviceFor, upNodes } from './advice.js';
import {
  type AutoscalePolicy,
  type AutoscaleStep,
  describeStep,
  hasSiblingProcesses,
  minNodesOf,
  nextStep,
} from './steps.js';

const pollMs = 1000;
/** The backoff after a failed command. */
const failureBackoffMs = 60_000;
const maxRemoveTries = 3;
const hintRepeatIntervalMs = 3_600_000;

export type AutoscalerDeps = {
  readonly clock: Clock;
  /** Stops the autoscaler, even in the middle of a step. */
  readonly signal: AbortSignal;
  readonly observe: () => Promise<AutoscaleObservation>;
  /** Resolves with a description of the under-replicated shards, or undefined if there are none. */
  readonly describeUnderReplication: () => Promise<string | undefined>;
  readonly sendAdminCommand: (request: ManagerRequest) => Promise<unknown>;
  readonly loadStep: () => Promise<AutoscaleStep | undefined>;
  /** Stores the current step in the cluster, or clears it if `step` is undefined. */
  readonly saveStep: (step: AutoscaleStep | undefined) => Promise<void>;
  /** Resolves with a description of the command's failure, or undefined on success. */
  readonly runMachineCommand: (command: 'add' | 'remove', step: AutoscaleStep) => Promise<string | undefined>;
  readonly log: (message: string) => void;
};

export class Autoscaler {
  private step: AutoscaleStep | undefined;
  /** False if the step stored in the cluster may differ from `step`. */
  private isStepInSync = false;
  private stepStartedMs = 0;
  private pendingAction: { readonly action: AutoscaleStep['action']; readonly sinceMs: number } | undefined;
  private backoffUntilMs = 0;
  private removeTries = 0;
  private lastLoggedState = '';
  private readonly hintLoggedAtMs = new Map<string, number>();

  constructor(
    private readonly deps: AutoscalerDeps,
    private readonly policy: AutoscalePolicy,
  ) {}

  /** Runs until the signal is aborted. Rejects on a permanent error, such as DENIED. */
  async run(): Promise<void> {
    const { clock, signal } = this.deps;
    while (!signal.aborted) {
      try {
        await this.runIteration();
      } catch (error) {
        if (!hasCode(error, failoverCodes)) throw error;
        this.pendingAction = undefined;
        this.logState(`the cluster does not respond (${error.code}); retrying`);
      }
      await pauseUnlessAborted(clock, pollMs, signal);
    }
  }

  private async runIteration(): Promise<void> {
    const { clock, signal, observe, loadStep, log } = this.deps;
    if (!this.isStepInSync) {
      this.setStep(await loadStep());
      if (this.step !== undefined) log(`resuming an unfinished step: ${describeStep(this.step)}`);
    }
    if (clock.nowMs() < this.backoffUntilMs) return;
    const observation = await observe();
    const { step } = this;
    if (signal.aborted) return;
    if (step === undefined) await this.decideNextStep(observation);
    else if (step.action === 'remove') await this.advanceRemoval(step, observation);
    else await this.advanceAddition(step, observation);
  }

  /** Logs the state if it has changed. */
  private logState(state: string): void {
    if (state !== this.lastLoggedState) this.deps.log(state);
    this.lastLoggedState = state;
  }

  private logHints(hints: readonly string[]): void {
    const nowMs = this.deps.clock.nowMs();
    for (const [hint, atMs] of this.hintLoggedAtMs)
      if (nowMs - atMs >= hintRepeatIntervalMs) this.hintLoggedAtMs.delete(hint);
    for (const hint of hints.filter((hint) => !this.hintLoggedAtMs.has(hint))) {
      this.hintLoggedAtMs.set(hint, nowMs);
      this.deps.log(hint);
    }
  }

  private setStep(step: AutoscaleStep | undefined): void {
    this.step = step;
    this.isStepInSync = true;
    this.stepStartedMs = this.deps.clock.nowMs();
    this.pendingAction = undefined;
    this.removeTries = 0;
  }

  private async commitStep(step: AutoscaleStep | undefined, message: string): Promise<void> {
    this.isStepInSync = false;
    await this.deps.saveStep(step);
    this.setStep(step);
    this.logState(message);
  }

  private async decideNextStep(observation: AutoscaleObservation): Promise<void> {
    const { policy, deps } = this;
    const advice = scalingAdviceFor(observation, policy.targets);
    this.logHints(advice.hints);
    const { step, why: reason } = nextStep(observation, policy, advice);
    if (step === undefined) {
      this.pendingAction = undefined;
      return this.logState(reason);
    }
    const { action } = step;
    const stabilizationMs = action === 'add' ? policy.growAfterMs : policy.shrinkAfterMs;
    if (this.pendingAction?.action !== action) {
      this.pendingAction = { action, sinceMs: deps.clock.nowMs() };
      this.logState(
        `${reason}: a node will be ${action === 'add' ? 'added' : 'removed'} if that lasts for ${formatDuration(stabilizationMs)}`,
      );
    }
    if (deps.clock.nowMs() - this.pendingAction.sinceMs < stabilizationMs) return;
    // A drain would compete with the repair for the snapshot rate.
    const underReplication = action === 'remove' ? await deps.describeUnderReplication() : undefined;
    if (underReplication !== undefined) return this.logState(`no node is removed while ${underReplication}`);
    const actionText = action === 'add' ? `adding ${step.node} in zone ${step.zone}` : `removing ${step.node}`;
    await this.commitStep(step, `${actionText}: ${reason} (${advice.reasons.join('; ')})`);
    if (action === 'remove') await this.sendAdminCommand({ op: 'drain', node: step.node });
  }

  /**
   * Sends an admin command. A refusal is only logged: it means that the cluster has changed, which the next iteration
   * will see.
   */
  private async sendAdminCommand(request: ManagerRequest): Promise<void> {
    if (this.deps.signal.aborted) return;
    try {
      await this.deps.sendAdminCommand(request);
    } catch (error) {
      if (!isRingraftError(error, 'BAD_REQUEST') && !isRingraftError(error, 'NOT_FOUND')) throw error;
      this.logState(`the manager refused to ${request.op} the node: ${error.message}`);
    }
  }

  private async advanceAddition(step: AutoscaleStep, { view }: AutoscaleObservation): Promise<void> {
    const { clock, signal, runMachineCommand } = this.deps;
    const { stepTimeoutMs, maxNodes } = this.policy;
    const { node } = step;
    // A failed addition becomes a removal, because a machine may have been started anyway.
    const abandonAddition = (reason: string): Promise<void> =>
      this.commitStep({ ...step, action: 'remove' }, `${reason}; ${node} will be removed in case it was started`);
    if (findNode(view, node) !== undefined) return this.commitStep(undefined, `${node} has joined`);
    if (step.action === 'await') {
      if (clock.nowMs() - this.stepStartedMs < stepTimeoutMs) return;
      return abandonAddition(`${node} has not joined within ${formatDuration(stepTimeoutMs)}`);
    }
    if (upNodes(view).length >= maxNodes)
      return abandonAddition(`the cluster has reached the maximum of ${maxNodes} nodes`);
    const failure = await runMachineCommand('add', step);
    if (signal.aborted) return;
    if (failure === undefined) return this.commitStep({ ...step, action: 'await' }, `waiting for ${node} to join`);
    this.backoffUntilMs = clock.nowMs() + failureBackoffMs;
    await abandonAddition(`the command that adds ${node} ${failure}`);
  }

  private async advanceRemoval(step: AutoscaleStep, observation: AutoscaleObservation): Promise<void> {
    const node = findNode(observation.view, step.node);
    if (hasSiblingProcesses(observation.view, step.node))
      return this.commitStep(undefined, `${step.node} shares its machine with other nodes, so it is not removed`);
    if (node === undefined) return this.terminateMachine(step);
    // The node was recommissioned, joined late, or was never told to drain. Its removal is decided again from scratch.
    if (node.condition === 'up') return this.commitStep(undefined, `${node.id} is in service, so it is not removed`);
    const keepReason = this.reasonToKeep(node, observation);
    if (keepReason !== undefined) {
      this.logState(`cancelling the drain of ${node.id}: ${keepReason}`);
      return this.sendAdminCommand({ op: 'recommission', node: node.id });
    }
    if (node.condition === 'draining') return this.logState(`waiting until ${node.id} is drained`);
    this.logState(`decommissioning ${node.id}`);
    await this.sendAdminCommand({ op: 'decommission', node: node.id });
  }

  /** Returns why a node that is being removed has to stay, or undefined. */
  private reasonToKeep(node: NodeView, observation: AutoscaleObservation): string | undefined {
    const otherNodeCount = upNodes(observation.view).length;
    const isTooFew = otherNodeCount < minNodesOf(observation, this.policy);
    // Cancelling the removal of a dead node helps only in that it ends this step, so that another node can be added.
    if (node.liveness !== 'alive')
      return isTooFew && node.condition === 'draining' ? 'too few other nodes are up' : undefined;
    if (node.condition === 'down') return undefined;
    if (isTooFew) return 'too few other nodes are up';
    // One node of slack is allowed, because moving the replicas is load too.
    if (scalingAdviceFor(observation, this.policy.targets).wantedNodes > otherNodeCount + 1)
      return 'the load has risen';
    return scaleInBlocker(observation.view);
  }

  private async terminateMachine(step: AutoscaleStep): Promise<void> {
    const { clock, signal, runMachineCommand, log } = this.deps;
    const failure = await runMachineCommand('remove', step);
    if (signal.aborted) return;
    if (failure === undefined) return this.commitStep(undefined, `${step.node} is removed`);
    const failureMessage = `the command that removes ${step.node} ${failure}`;
    this.backoffUntilMs = clock.nowMs() + failureBackoffMs;
    if (++this.removeTries < maxRemoveTries)
      return log(`${failureMessage}; it runs again in ${formatDuration(failureBackoffMs)}`);
    await this.commitStep(
      undefined,
      `${failureMessage}; giving up: ${step.node} has left the cluster, but its machine may still be running. Stop it manually`,
    );
  }
}
